"""Runs the calls of a batch: different keys at the same time, and each key in order."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Sequence
from concurrent import futures
from typing import Any

DEFAULT_CONCURRENCY = 128

_lock = threading.Lock()
_loop: asyncio.AbstractEventLoop | None = None


def wait(result: Any) -> Any:
    """Returns the result of a call that may be async.

    All calls share one event loop, so clients and connection pools last from one batch to the next."""
    global _loop
    if not inspect.iscoroutine(result):
        return result
    with _lock:
        if _loop is None:
            _loop = asyncio.new_event_loop()
            threading.Thread(target=_loop.run_forever, daemon=True).start()
    return asyncio.run_coroutine_threadsafe(result, _loop).result()


async def settle(result: Any) -> Any:
    """Returns a handler's result, after it has run a coroutine or generator to its end."""
    if inspect.iscoroutine(result):
        return await result
    if inspect.isasyncgen(result):
        return [item async for item in result]
    return list(result) if hasattr(result, "__next__") else result


def _finish(call: Coroutine[Any, Any, None]) -> None:
    """Runs a coroutine that never waits. There is no event loop, so a plain handler may start its own."""
    try:
        call.send(None)
    except StopIteration:
        return
    raise TypeError("a handler that awaits must be declared with async def")


class Calls:
    """Runs an async handler on the event loop, and a plain handler in threads."""

    def __init__(self, handler: Callable[..., Any], concurrency: int | None) -> None:
        both = (handler, inspect.unwrap(handler))
        self._async = any(inspect.iscoroutinefunction(f) or inspect.isasyncgenfunction(f) for f in both)
        self._limit = concurrency or (DEFAULT_CONCURRENCY if self._async else 1)
        self._threads = futures.ThreadPoolExecutor(self._limit)

    def run(
        self, items: Sequence[Any], key: Callable[[Any], Hashable], call: Callable[[Any], Awaitable[Any]]
    ) -> list[Any]:
        """Returns the result of `call` for each item."""
        results: list[Any] = [None] * len(items)
        groups: dict[Hashable, list[int]] = {}
        for i, item in enumerate(items):
            groups.setdefault(key(item) if self._limit > 1 else None, []).append(i)
        waiting = iter(groups.values())

        async def run_group(group: list[int]) -> None:
            for i in group:
                results[i] = await call(items[i])

        async def run_waiting() -> None:
            for group in waiting:
                await run_group(group)

        async def run_all() -> None:
            await asyncio.gather(*(run_waiting() for _ in range(min(self._limit, len(groups)))))

        if self._async:
            wait(run_all())
        elif self._limit > 1:
            list(self._threads.map(lambda group: _finish(run_group(group)), waiting))
        else:
            _finish(run_waiting())
        return results
