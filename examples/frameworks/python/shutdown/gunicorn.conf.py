"""gunicorn reads this file from its working directory."""

from typing import Any

graceful_timeout = 30  # seconds from SIGTERM until the workers are killed


def worker_exit(server: Any, worker: Any) -> None:
    """Runs in the worker, after its last request."""
    from wsgi import locks

    worker.log.info("waiting for background work")
    if not locks.close("20s"):
        worker.log.warning("some work did not finish, so its locks will expire")
