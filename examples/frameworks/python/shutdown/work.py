"""Replace this with your application's work."""

import asyncio
import time


def write_report(fencing_token: int) -> None:
    print(f"writing the report with fencing token {fencing_token}")
    time.sleep(5)


def rebuild_index(fencing_token: int) -> None:
    print(f"rebuilding the index with fencing token {fencing_token}")
    time.sleep(10)


async def send_invoice(invoice_id: int, fencing_token: int) -> None:
    print(f"sending invoice {invoice_id} with fencing token {fencing_token}")
    await asyncio.sleep(5)
