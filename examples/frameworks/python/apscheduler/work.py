"""Replace this with your application's work."""

from datetime import datetime


def write_report(scheduled_at: datetime, fencing_token: int) -> None:
    print(f"writing the report of {scheduled_at} with fencing token {fencing_token}")
