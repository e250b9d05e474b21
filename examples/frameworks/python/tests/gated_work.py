"""Replaces each example's work.py. A call reports itself to the test, and waits for its result."""

import asyncio
import json
import os
import socket
from typing import Any

GATE = ("127.0.0.1", int(os.environ["GATE_PORT"]))


def call(*args: object) -> Any:
    with socket.create_connection(GATE) as connection, connection.makefile() as reader:
        connection.sendall(describe(args))
        return json.loads(reader.readline())


async def call_async(*args: object) -> Any:
    reader, writer = await asyncio.open_connection(*GATE)
    try:
        writer.write(describe(args))
        return json.loads(await reader.readline())
    finally:
        writer.close()


def describe(args: object) -> bytes:
    return json.dumps([os.getpid(), args], default=str).encode() + b"\n"


fetch_price = send_report = import_page = rebuild_index = write_report = call
send_invoice = call_async
