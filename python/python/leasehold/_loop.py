"""asyncio's side: completions and losses come into an event loop through one file descriptor.

Per loop there is one mailbox, read by one callback of the loop that takes everything that has
arrived. It is used when a call isn't done at once; until then nothing of the loop is touched.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import weakref
from collections.abc import Callable, Iterator

from leasehold import _process
from leasehold._native import Held
from leasehold._notice import Notice, Postbox, Ringing, bellringer


class Courier(Postbox):
    """The postbox of one event loop. Kept alive by the loop, which it must not keep alive."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self.loop = weakref.ref(loop)
        loop.add_reader(self.mailbox.fileno(), self._arrived)

    def __del__(self) -> None:
        # The loop is closed, or was forgotten: its tasks never go on, and a lock that one of them
        # still got would be held for ever.
        if not sys.is_finalizing() and hasattr(self, "mailbox"):
            self.mailbox.give_up()
            # A lease may go on without it, and be lost.
            self.pass_on(bellringer)

    def _arrived(self) -> None:
        loop = self.loop()
        # A notebook's loop may run again within a task (nest_asyncio): the news of others would not
        # come before that task is through. Asked here, for in the stable ABI a no is an exception.
        nests = hasattr(loop, "_nest_patched")
        if others := self.mailbox.drain(loop, nests):
            self._tell(iter(others))

    def _tell(self, keys: Iterator[int]) -> None:
        try:
            for key in keys:
                if (notice := self.take(key)) is not None:
                    self._ring(notice)
        except BaseException:
            # Such as a Ctrl-C, after which the program may run its loop again to clean up.
            asyncio.get_running_loop().call_soon(self._tell, keys)
            raise

    def _ring(self, notice: Ringing) -> None:
        try:
            notice.ring()
        except (KeyboardInterrupt, SystemExit):
            raise
        except BaseException as error:
            # Also a CancelledError, which is no Exception: the next one's news must still arrive.
            asyncio.get_running_loop().call_exception_handler(
                {"message": "a callback of a lease failed", "exception": error}
            )


def courier(loop: asyncio.AbstractEventLoop) -> Courier:
    """The courier of ``loop``, which runs."""
    known = _couriers.get(id(loop))
    found = None if known is None else known()
    # An id is given again when a loop is gone.
    if found is None or found.loop() is not loop:
        with _lock:
            for key, old in _couriers.copy().items():
                if old() is None and _couriers.get(key) is old:
                    del _couriers[key]
            found = Courier(loop)
            _couriers[id(loop)] = weakref.ref(found)
    return found


def notify(held: Held, callback: Callable[[str], object]) -> Notice:
    """Has ``callback`` called in the running loop when ``held`` is lost."""
    notice = Notice(held, callback)
    notice.listen_at(courier(asyncio.get_running_loop()))
    return notice


# Only its loop keeps a courier: a loop that is forgotten is collected, with all that waits in it.
_couriers: dict[int, weakref.ref[Courier]] = {}
# A finalizer or a signal's handler may come here again in the same thread.
_lock = threading.RLock()


def _forget() -> None:
    global _couriers, _lock
    _couriers = {}
    _lock = threading.RLock()


_process.after_fork_in_child(_forget)
