"""A FastAPI application with a lock per invoice and a rate limit per caller."""

import asyncio
import logging
import math
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import leasehold
from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse

from work import send_invoice

logger = logging.getLogger(__name__)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, leasehold.Client]]:
    async with leasehold.connect(os.environ["LEASEHOLD_URL"]) as client:
        await client.ping_async()  # a wrong URL fails the startup, instead of the first request
        yield {"locks": client}


app = FastAPI(lifespan=lifespan)


async def lock_invoice(request: Request, invoice_id: int) -> AsyncIterator[leasehold.Lease]:
    locks: leasehold.Client = request.state.locks
    async with locks.lock(f"invoice:{invoice_id}", ttl=30, wait=3) as lease:
        yield lease


# With scope="function", the lock is released before the response is sent.
InvoiceLease = Annotated[leasehold.Lease, Depends(lock_invoice, scope="function")]


@app.post("/invoices/{invoice_id}/send")
async def send(invoice_id: int, lease: InvoiceLease) -> dict[str, int]:
    await send_invoice(invoice_id, lease.fencing_token)
    return {"sent": invoice_id}


@app.exception_handler(leasehold.LockTimeout)
@app.exception_handler(leasehold.QueueFull)
async def busy(request: Request, error: leasehold.LockError) -> JSONResponse:
    return JSONResponse({"detail": error.code}, status_code=409)


@app.exception_handler(leasehold.LockLost)
@app.exception_handler(leasehold.StoreUnavailable)
async def unavailable(request: Request, error: leasehold.LockError) -> JSONResponse:
    logger.warning("%s failed: %s", request.url.path, error)
    return JSONResponse({"detail": error.code}, status_code=503)


async def rate_limit(request: Request) -> None:
    locks: leasehold.Client = request.state.locks
    caller = request.client.host if request.client else "local"
    try:
        # The client needs a few seconds to notice an outage.
        async with asyncio.timeout(3):
            decision = await locks.rate_limiter(f"search:{caller}", 5, "1m").try_acquire_async()
    except TimeoutError:
        raise leasehold.StoreUnavailable("the rate limiter did not respond in 3 s") from None
    if not decision.allowed:
        raise HTTPException(429, headers={"Retry-After": str(math.ceil(decision.retry_after))})


@app.get("/search", dependencies=[Depends(rate_limit)])
async def search() -> list[str]:
    return []
