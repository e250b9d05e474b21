"""A WSGI application that holds a lock in a request, and another in a background thread."""

import json
import logging
import os
import threading
from wsgiref.types import StartResponse, WSGIEnvironment

import leasehold

from work import rebuild_index, write_report

locks = leasehold.connect(os.environ["LEASEHOLD_URL"])


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    with locks.lock("report", ttl="30s", wait="3s") as lease:
        write_report(lease.fencing_token)
    threading.Thread(target=refresh_index, daemon=True).start()
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps({"written": True}).encode()]


def refresh_index() -> None:
    try:
        with locks.lock("index", ttl="30s") as lease:
            rebuild_index(lease.fencing_token)
    except leasehold.ShutDown:
        logging.warning("skipped the index, because the worker is exiting")
