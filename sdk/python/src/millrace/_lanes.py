"""Runs the batches of one stream: different keys at the same time, and each key in order."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Any

from ._calls import Calls, event_loop, finish
from ._proto import transform_pb2 as pb

CANCEL_GRACE = 1.0
"""The seconds in which a late handler must end."""


class Job:
    """The items of one batch. `call` returns an item's result, and `respond` turns all results into the response."""

    def __init__(
        self,
        items: Sequence[Any],
        key: Callable[[Any], Hashable],
        call: Callable[[Any], Awaitable[Any]],
        respond: Callable[[list[Any]], pb.ApplyResponse],
        result_type: type[pb.Result | pb.ChangeResult],
    ) -> None:
        self.items, self.key, self.call, self.respond, self.result_type = items, key, call, respond, result_type
        self.results: list[Any] = [result_type()] * len(items)
        self.groups: deque[Sequence[int]] = deque()
        self.open_lanes = 0
        self.handler_time_ns = 0
        self.has_late = False  # it stops the job, and the worker sends the rest again

    def split(self, limit: int) -> None:
        """Groups the items that must run one after the other."""
        if limit == 1 or len(self.items) <= 1:
            self.groups.append(range(len(self.items)))
        else:
            groups: dict[Hashable, list[int]] = {}
            for i, item in enumerate(self.items):
                groups.setdefault(self.key(item), []).append(i)
            self.groups.extend(groups.values())
        self.open_lanes = min(limit, len(self.groups))

    def next_group(self) -> Sequence[int]:
        try:
            return self.groups.popleft()
        except IndexError:
            return ()

    def fail_late(self, item: int) -> None:
        self.results[item] = self.result_type(action=pb.ACTION_FAIL, retriable=True, late=True)
        self.has_late = True


class Lane:
    """Runs one handler of a job at a time. It only notes its item, so a fast handler needs no timer."""

    task: asyncio.Task[None] | None = None
    began_ns = 0
    item: int | None = None
    # The watchdog sets the fields below.
    watched: int | None = None
    late: int | None = None
    due = 0.0

    def __init__(self, job: Job) -> None:
        self.job = job


class Lanes:
    """Bounds a stream's handlers, and keeps their deadlines. `emit` gets the responses, and any fatal error."""

    def __init__(self, calls: Calls, emit: Callable[[pb.ApplyResponse | Exception], None]) -> None:
        self._calls, self._emit = calls, emit
        self._lock = threading.RLock()  # guards the lanes, and the jobs' counters
        self._waiting: deque[Lane] = deque()
        self._running: set[Lane] = set()
        self._stuck = False  # no handler starts: a late one still runs, or the stream has ended
        self._closed = threading.Event()

    def close(self) -> None:
        self._stuck = True
        self._closed.set()

    def add(self, job: Job) -> None:
        """Queues a job for the next call of start."""
        job.split(self._calls.limit)
        with self._lock:
            self._waiting.extend([Lane(job) for _ in range(job.open_lanes)])

    def start(self) -> None:
        """Starts the lanes that have room. A plain handler without concurrency runs in this thread, like its init."""
        while self._waiting:
            with self._lock:
                room = min(self._calls.limit - len(self._running), len(self._waiting))
                lanes = [self._waiting.popleft() for _ in range(room)]
                self._running.update(lanes)
            if not lanes:
                return
            if self._calls.is_async:
                event_loop().call_soon_threadsafe(self._create_tasks, lanes)
                continue
            for lane in lanes:
                if self._stuck or self._calls.limit == 1:
                    finish(self._run(lane))
                else:
                    self._calls.threads.submit(self._run_in_thread, lane)

    def _create_tasks(self, lanes: list[Lane]) -> None:
        for lane in lanes:
            lane.task = asyncio.create_task(self._run(lane))

    def _run_in_thread(self, lane: Lane) -> None:
        try:
            finish(self._run(lane))
            self.start()
        except TypeError as e:
            self._emit(e)

    async def _run(self, lane: Lane) -> None:
        lane.began_ns = time.perf_counter_ns()
        try:
            await self._run_groups(lane)
            self._end(lane)
        except (Exception, SystemExit, asyncio.CancelledError) as e:  # noqa: BLE001 - or the batch would never end
            self._emit(RuntimeError(f"{type(e).__name__}: {e}"))
        if lane.task is not None:
            self.start()

    async def _run_groups(self, lane: Lane) -> None:
        job = lane.job
        while group := job.next_group():
            for i in group:
                if job.has_late or self._stuck:
                    return
                lane.item = i
                try:
                    result = await job.call(job.items[i])
                except asyncio.CancelledError:
                    if lane.late != i:
                        raise
                    result = job.result_type(action=pb.ACTION_FAIL)
                lane.item = None
                if lane.late == i:
                    self._store_late(lane, i, result)
                else:
                    job.results[i] = result

    def _store_late(self, lane: Lane, item: int, result: Any) -> None:
        with self._lock:
            if lane not in self._running:
                return
            if getattr(result, "action", None) == pb.ACTION_FAIL:
                lane.job.fail_late(item)
            else:  # its work is done, and a retry would only repeat it
                lane.job.results[item] = result

    def _end(self, lane: Lane) -> None:
        job = lane.job
        with self._lock:
            if lane not in self._running:  # the watchdog has given up on it
                return
            self._running.remove(lane)
            job.handler_time_ns += time.perf_counter_ns() - lane.began_ns
            job.open_lanes -= 1
            if job.open_lanes > 0:
                return
        response = job.respond(job.results)
        batch = response.result if job.result_type is pb.Result else response.changes
        batch.handler_time_ns, batch.stuck = job.handler_time_ns, self._stuck
        self._emit(response)

    def watch(self, timeout: float, restarts: bool) -> None:
        """Cancels late handlers until close. If the worker restarts processes, it gives up on those that continue."""
        while not self._closed.wait(min(max(timeout / 16, 0.005), 0.25)):
            if self._calls.is_async:  # a handler that blocks the loop must not make the others look stuck
                event_loop().call_soon_threadsafe(self._check, timeout, restarts)
            else:
                self._check(timeout, restarts)

    def _check(self, timeout: float, restarts: bool) -> None:
        now = time.monotonic()
        with self._lock:
            for lane in list(self._running):
                item = lane.item
                if item is None or item != lane.watched:
                    lane.watched, lane.due = item, now + timeout
                elif now >= lane.due and lane.late != item:
                    lane.late, lane.due = item, now + CANCEL_GRACE
                    if lane.task is not None:
                        lane.task.cancel()
                elif now >= lane.due and restarts:
                    self._stuck = True
                    lane.job.fail_late(item)
                    self._end(lane)
        if self._stuck:
            self.start()
