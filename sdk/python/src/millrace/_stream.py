"""Serves one Apply stream. One thread reads and starts its batches, and gRPC's thread sends the responses."""

from __future__ import annotations

import contextvars
import queue
import threading
import time
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from ._lanes import Job, Lanes
from ._proto import transform_pb2 as pb

if TYPE_CHECKING:
    from ._server import Function

BUNDLE_BYTES = 1 << 20
"""The size at which a bundle takes no more responses."""

BUSY_BATCHES, BUNDLE_GAP = 32, 0.002
"""With so many open batches, bundles are so many seconds apart. A gRPC message costs more than a change."""


class Stream:
    def __init__(self, function: Function) -> None:
        self._function = function
        # It has at most one response for each open batch. None follows the last request.
        self._unsent: queue.SimpleQueue[pb.ApplyResponse | Exception | None] = queue.SimpleQueue()
        self._lanes = Lanes(function._calls, self._unsent.put)
        self._asked = 0
        self._config: dict[str, Any] = {}
        self._discard = False  # whether the worker ignores the handler's results
        self._bundles = False
        self._shapes: list[Any] = []

    def serve(self, requests: Iterable[pb.ApplyRequest]) -> Iterator[pb.ApplyResponse]:
        threading.Thread(target=contextvars.copy_context().run, args=(self._read, requests), daemon=True).start()
        answered, reading = 0, True
        try:
            while reading or answered < self._asked:
                if self._bundles and self._asked - answered >= BUSY_BATCHES:
                    time.sleep(BUNDLE_GAP)
                ready: list[pb.ApplyResponse] = []
                for _ in range(max(1, self._unsent.qsize())):
                    item = self._unsent.get()
                    if isinstance(item, Exception):
                        raise item
                    if item is None:
                        reading = False
                    else:
                        ready.append(item)
                answered += len(ready)
                yield from _bundled(ready) if self._bundles and len(ready) > 1 else ready
        finally:
            self._lanes.close()

    def _read(self, requests: Iterable[pb.ApplyRequest]) -> None:
        try:
            for request in requests:
                self._take(request)
                self._lanes.start()
            self._unsent.put(None)
        except Exception as e:  # noqa: BLE001 - serve raises it
            self._unsent.put(e)

    def _take(self, request: pb.ApplyRequest) -> None:
        kind = request.WhichOneof("kind")
        if kind == "bundle":
            for encoded in request.bundle.messages:
                self._take(pb.ApplyRequest.FromString(encoded))
        elif kind == "configure":
            self._answer(self._configure(request.configure))
        elif kind == "batch":
            self._answer(self._function._records(request.batch, self._config, self._discard))
        elif kind == "changes":
            self._answer(self._function._changes(request.changes, self._shapes, self._config, self._discard))

    def _answer(self, answer: Job | pb.ApplyResponse) -> None:
        self._asked += 1
        if isinstance(answer, Job):
            self._lanes.add(answer)
        else:
            self._unsent.put(answer)

    def _configure(self, request: pb.Configure) -> pb.ApplyResponse:
        self._config, error = self._function._configure(request)
        self._discard, self._bundles = request.destination, request.bundles
        if request.change_timeout_ms > 0:
            limits = (request.change_timeout_ms / 1000, request.restarts)
            threading.Thread(target=self._lanes.watch, args=limits, daemon=True).start()
        return pb.ApplyResponse(configured=pb.Configured(error=error))


def _bundled(responses: list[pb.ApplyResponse]) -> Iterator[pb.ApplyResponse]:
    messages, size = [], 0
    for response in responses:
        messages.append(response.SerializeToString())
        size += len(messages[-1])
        if size >= BUNDLE_BYTES or response is responses[-1]:
            yield pb.ApplyResponse(bundle=pb.Bundle(messages=messages))
            messages, size = [], 0
