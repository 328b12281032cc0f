"""Calls the benchmark's HTTP service for each row. The service's response is one byte."""

import asyncio
import os
import sys
from types import SimpleNamespace
from typing import cast
from urllib.parse import urlsplit

from millrace import RowChange, on_change

url = urlsplit(sys.argv[1])
concurrency = int(os.environ.get("CONCURRENCY", "500"))
idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []


async def handle(change: RowChange) -> RowChange:
    """Add the service's response to the row."""
    if change.sample:
        change.row["n"] = "1"
        return change
    reader, writer = idle.pop() if idle else await asyncio.open_connection(url.hostname, url.port)
    writer.write(f"POST / HTTP/1.1\r\nHost: bench\r\nContent-Length: {len(change.id)}\r\n\r\n{change.id}".encode())
    await reader.readuntil(b"\r\n\r\n")
    change.row["n"] = (await reader.readexactly(1)).decode()
    idle.append((reader, writer))
    return change


async def plain_loop() -> None:
    """Call the handler without Millrace, for ever."""

    async def repeat() -> None:
        while True:
            await handle(cast(RowChange, SimpleNamespace(id="1", row={}, sample=False)))

    await asyncio.gather(*(repeat() for _ in range(concurrency)))


if "PLAIN_LOOP" in os.environ:
    asyncio.run(plain_loop())
on_change(name="bench", concurrency=concurrency)(handle)
