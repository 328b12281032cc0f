"""Calls plain and async handlers."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable, Coroutine
from concurrent import futures
from typing import Any

DEFAULT_CONCURRENCY = 128

_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def event_loop() -> asyncio.AbstractEventLoop:
    """Returns the loop that all calls share, so that clients and connection pools last from one batch to the next."""
    global _loop
    with _lock:
        if _loop is None:
            _loop = asyncio.new_event_loop()
            threading.Thread(target=_loop.run_forever, daemon=True).start()
        return _loop


def wait(result: Any) -> Any:
    """Returns the result of a call that may be async."""
    if not inspect.iscoroutine(result):
        return result
    return asyncio.run_coroutine_threadsafe(result, event_loop()).result()


async def settle(result: Any) -> Any:
    """Returns a handler's result, after it has run a coroutine or generator to its end."""
    if inspect.iscoroutine(result):
        return await result
    if inspect.isasyncgen(result):
        return [item async for item in result]
    return list(result) if hasattr(result, "__next__") else result


def finish(call: Coroutine[Any, Any, None]) -> None:
    """Runs a coroutine that never waits. There is no event loop, so a plain handler may start its own."""
    try:
        call.send(None)
    except StopIteration:
        return
    raise TypeError("a handler that awaits must be declared with async def")


class Calls:
    """Says where a handler runs: an async one on the event loop, and a plain one in threads."""

    def __init__(self, handler: Callable[..., Any], concurrency: int | None) -> None:
        both = (handler, inspect.unwrap(handler))
        self.is_async = any(inspect.iscoroutinefunction(f) or inspect.isasyncgenfunction(f) for f in both)
        self.limit = concurrency or (DEFAULT_CONCURRENCY if self.is_async else 1)
        self.threads = futures.ThreadPoolExecutor(self.limit)
