"""An ASGI application that holds a lock in a request, or in a background task."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import leasehold
from fastapi import FastAPI

from work import send_invoice

logger = logging.getLogger("uvicorn.error")
locks = leasehold.connect(os.environ["LEASEHOLD_URL"])
tasks: set[asyncio.Task[object]] = set()


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    yield
    logger.info("waiting for background work")
    if not await locks.close_async("10s"):
        logger.warning("some work did not finish, so its locks will expire")


app = FastAPI(lifespan=lifespan)


@app.post("/invoices/{invoice_id}/send")
async def send(invoice_id: int) -> dict[str, int]:
    async with locks.lock(f"invoice:{invoice_id}", ttl="30s", wait="3s") as lease:
        await send_invoice(invoice_id, lease.fencing_token)
    return {"sent": invoice_id}


@app.post("/invoices/{invoice_id}/send-later", status_code=202)
async def send_later(invoice_id: int) -> dict[str, int]:
    task = asyncio.create_task(send(invoice_id))
    tasks.add(task)
    task.add_done_callback(tasks.discard)
    return {"accepted": invoice_id}
