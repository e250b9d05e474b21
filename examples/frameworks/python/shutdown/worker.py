"""A program without a framework. On SIGTERM it finishes its current work, and then exits."""

import contextlib
import os
import signal
import threading

import leasehold

from work import rebuild_index

locks = leasehold.connect(os.environ["LEASEHOLD_URL"])


def shut_down(*_: object) -> None:
    # A handler runs in the main thread, so closing there would keep the work from finishing.
    threading.Thread(target=locks.close, args=["20s"]).start()


signal.signal(signal.SIGTERM, shut_down)

with contextlib.suppress(leasehold.ShutDown):
    while True:
        with locks.lock("index", ttl="30s") as lease:
            rebuild_index(lease.fencing_token)
