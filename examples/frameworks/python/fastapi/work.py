"""Replace this with your application's work."""

import asyncio


async def send_invoice(invoice_id: int, fencing_token: int) -> None:
    print(f"sending invoice {invoice_id} with fencing token {fencing_token}")
    await asyncio.sleep(5)
