"""Calls the benchmark's HTTP service for each row. The service's response is one byte."""

import asyncio
import sys
from urllib.parse import urlsplit

from millrace import RowChange, on_change

url = urlsplit(sys.argv[1])
idle: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []


@on_change(name="bench", concurrency=500)
async def handle(change: RowChange) -> RowChange:
    """Add the service's response to the row."""
    reader, writer = idle.pop() if idle else await asyncio.open_connection(url.hostname, url.port)
    writer.write(f"POST / HTTP/1.1\r\nHost: bench\r\nContent-Length: {len(change.id)}\r\n\r\n{change.id}".encode())
    await reader.readuntil(b"\r\n\r\n")
    change.row["n"] = (await reader.readexactly(1)).decode()
    idle.append((reader, writer))
    return change
