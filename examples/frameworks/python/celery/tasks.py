"""Celery tasks that do not overlap, on any number of workers."""

import os

import leasehold
from celery import Celery

from work import import_page, rebuild_index

app = Celery("tasks", broker=os.environ["CELERY_BROKER_URL"])
# Each process of the pool opens its own connection on first use.
locks = leasehold.connect(os.environ["LEASEHOLD_URL"])


@app.task
@locks.locked("reindex", if_busy="skip")
def reindex() -> None:
    rebuild_index()


@app.task(
    autoretry_for=(leasehold.LockTimeout, leasehold.LockLost, leasehold.StoreUnavailable),
    default_retry_delay=5,
    max_retries=None,
    # These two put the task back in the queue if its process is killed.
    acks_late=True,
    reject_on_worker_lost=True,
)
def import_account(account_id: int) -> None:
    # With wait=0, a busy lock does not occupy a process of the pool.
    with locks.lock(f"account:{account_id}", ttl=30, wait=0) as lease:
        for page in (1, 2):
            lease.check()  # raises LockLost
            import_page(account_id, page, lease.fencing_token)
