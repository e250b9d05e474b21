"""A scheduler to run on every host. Each tick runs on one of them."""

import logging
import os
import signal
import sys

import leasehold
from apscheduler.schedulers.background import BackgroundScheduler

from work import write_report

locks = leasehold.connect(os.environ["LEASEHOLD_URL"])


def report(tick: leasehold.Tick) -> None:
    write_report(tick.scheduled_at, tick.lease.fencing_token)


def report_once() -> None:
    if not locks.run_once("report", "10s", report):
        logging.info("skipped the report: it is running, or has run in this period")


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    # By default, SIGTERM kills a running job, whose lock then stays held until its lease expires.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))

    scheduler = BackgroundScheduler(timezone="UTC")
    scheduler.add_job(report_once, "cron", second="*/10")
    scheduler.start()
    try:
        signal.pause()
    finally:
        scheduler.shutdown()  # waits for a running job
