"""Replace this with your application's work."""

import time


def write_report(scheduled_at: float, fencing_token: int) -> None:
    print(f"writing the report of {time.ctime(scheduled_at)} with fencing token {fencing_token}")
