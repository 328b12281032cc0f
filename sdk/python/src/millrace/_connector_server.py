"""The gRPC server behind connectors."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import queue
import signal
import sys
import threading
import traceback
from collections.abc import Iterable, Iterator, Sequence
from concurrent import futures
from typing import Any

import grpc

from ._connector_types import (
    _TYPES,
    _UNREAD,
    Change,
    Column,
    Connector,
    Record,
    RecordError,
    Sink,
    Source,
    Table,
    Task,
    read_config,
)
from ._input import wait_for_end_of_input
from ._proto import connector_pb2 as pb
from ._proto import connector_pb2_grpc as rpc
from ._record import RetryError
from ._server import MAX_STREAMS, _valid

# A message is as large as a topic's largest record.
_UNLIMITED = [("grpc.max_receive_message_length", -1), ("grpc.max_send_message_length", -1)]

# How long a source without new records is left alone, in seconds.
_IDLE = 0.2

# What one message of a source should have, in bytes.
_FRAME = 100_000

# The source partition of a Source, which has one task.
_PARTITION = '{"reader":"0"}'


def serve(*classes: type[Connector]) -> None:
    """Serves connectors until Millrace ends the program. It does not return."""
    address = os.environ.get("MILLRACE_LISTEN", "")
    if not address:
        names = ", ".join(c.name for c in classes)
        print(
            f"This program has connectors for Millrace: {names}. A node starts it: put it into a folder of --plugin.path.",
            file=sys.stderr,
        )
        raise SystemExit(1)
    if os.environ.get("MILLRACE_PROTOCOL", "1") != "1":
        print("Millrace uses another protocol than 1, which is all that this program supports", file=sys.stderr)
        raise SystemExit(1)
    if address.startswith("unix://"):
        address = "unix:" + address[len("unix://") :]
    handler = logging.StreamHandler()
    handler.setFormatter(_Lines())
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    if hasattr(sys.stdout, "reconfigure"):
        sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    server = grpc.server(futures.ThreadPoolExecutor(max_workers=MAX_STREAMS), options=_UNLIMITED)
    rpc.add_ConnectorServicer_to_server(Service(classes), server)
    if server.add_insecure_port(address) == 0:
        raise RuntimeError(f"can't listen on {address}")
    server.start()
    wait_for_end_of_input()
    os._exit(0)  # threads of connectors do not hold it up


class _Lines(logging.Formatter):
    """Log lines whose level the node keeps."""

    def format(self, record: logging.LogRecord) -> str:
        line = {
            "level": "WARN" if record.levelname == "WARNING" else record.levelname,
            "msg": record.getMessage(),
            "logger": record.name,
        }
        if record.exc_info:
            line["stack"] = self.formatException(record.exc_info)
        return json.dumps(line)


def _failure(e: BaseException) -> Any:
    retriable = isinstance(e, (RetryError, ConnectionError, TimeoutError))
    if not retriable:  # a bug, perhaps, so the connector's log shows where
        logging.getLogger("millrace").error("the connector failed", exc_info=e)
    return pb.Failure(
        message=_valid(f"{type(e).__name__}: {e}"), retriable=retriable, trace=_valid(traceback.format_exc())
    )


class Service(rpc.ConnectorServicer):
    """The contract connector.v1 for some classes."""

    def __init__(self, classes: Sequence[type[Connector]]):
        self._classes: dict[str, type[Connector]] = {}
        for c in classes:
            if not c.name or c.name in self._classes:
                raise ValueError(f"the connector {c.__name__} needs a name of its own")
            self._classes[c.name] = c

    def _find(self, config: Any, context: Any) -> type[Connector]:
        c = self._classes.get(config.get("connector.class", ""))
        if c is None:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "this program does not have the connector class")
            raise AssertionError
        return c

    def Describe(self, request: Any, context: Any) -> Any:
        out = pb.DescribeResponse()
        for c in [] if request.brief else self._classes.values():
            sink = issubclass(c, Sink)
            x = out.classes.add(
                name=c.name,
                version=c.version,
                kind=pb.KIND_SINK if sink else pb.KIND_SOURCE,
                rows=sink and getattr(c, "rows", False),
            )
            x.doc = (c.__doc__ or "").strip().split("\n")[0]
            if not sink or not x.rows:
                x.key_converter, x.value_converter = "string", "json"
            for k in c.declared():
                key = x.config.add(
                    name=k.name, type="PASSWORD" if k.secret else _TYPES[k.type], doc=k.doc, required=k.required
                )
                key.one_of.extend(k.one_of)
                text = k.text()
                if text is not None:
                    key.default_value = text
        return out

    def Validate(self, request: Any, context: Any) -> Any:
        c = self._find(request.config, context)
        values, problems = read_config(c.declared(), request.config)
        if not problems:
            problems = c.validate(values)
        return pb.ValidateResponse(
            keys=[pb.CheckedKey(name=k, errors=[_valid(text)], visible=True) for k, text in problems.items()]
        )

    def Source(self, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        run = _SourceRun(requests)
        try:
            yield from run.run(self._find(run.open.config, context))
        except Exception as e:  # noqa: BLE001 - Millrace decides on any
            yield pb.SourceResponse(failure=_failure(e))

    def Sink(self, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        run = _SinkRun(requests)
        try:
            yield from run.run(self._find(run.open.config, context))
        except Exception as e:  # noqa: BLE001 - Millrace decides on any
            yield pb.SinkResponse(failure=_failure(e))


class _Run:
    """A task. A thread reads the stream, so that stop is heard while the task works."""

    def __init__(self, requests: Iterator[Any]):
        self.open = next(requests).open
        self.stopped = threading.Event()
        self.calls: queue.Queue[Any] = queue.Queue()
        threading.Thread(target=self._read, args=(requests,), daemon=True).start()

    def _read(self, requests: Iterable[Any]) -> None:
        with contextlib.suppress(Exception):  # Millrace has left
            for r in requests:
                if r.WhichOneof("kind") == "stop":
                    break
                self.calls.put(r)
        self.stopped.set()
        self.calls.put(None)

    def task(self, keys: Sequence[Any]) -> Task:
        values, problems = read_config(keys, self.open.config)
        if problems:
            raise ValueError(" ".join(problems.values()))
        o = self.open
        return Task(config=values, connector=o.connector, number=o.task, tasks=o.tasks, epoch=o.epoch)


class _SourceRun(_Run):
    def run(self, c: type[Connector]) -> Iterator[Any]:
        source = c()
        assert isinstance(source, Source)
        positions: list[Any] = []  # of batches that are not confirmed yet, with their ids
        try:
            yield pb.SourceResponse(read_offsets=pb.ReadOffsets(id=1, partitions=[_PARTITION]))
            answer = self.calls.get()
            if answer is None:
                return
            if answer.offsets.error:
                raise RetryError(f"cannot read the stored offset: {answer.offsets.error}")
            stored = answer.offsets.offsets[0]
            position = json.loads(stored.position)["position"] if stored.HasField("position") else None
            task = self.task(c.declared())
            source.open(task, position)
            yield pb.SourceResponse(opened=pb.Opened())
            last, sent = json.dumps(position), 0
            topic = str(task.config.get("topic") or "")
            while not self.stopped.is_set():
                self._confirm(source, positions)
                records, position = source.read()
                text = json.dumps(position)
                if not records and text == last:
                    self.stopped.wait(_IDLE)
                    continue
                last = text
                for batch in _batches(records, topic):
                    sent += 1
                    batch.id = sent
                    if batch.ends:
                        batch.offsets.add(partition=_PARTITION, position='{"position":' + text + "}")
                        positions.append((sent, position))
                    yield pb.SourceResponse(batch=batch)
        finally:
            source.close()

    def _confirm(self, source: Any, positions: list[Any]) -> None:
        up_to = 0
        while True:
            try:
                r = self.calls.get_nowait()
            except queue.Empty:
                break
            if r is None:
                self.calls.put(None)
                break
            if r.WhichOneof("kind") == "committed":
                up_to = r.committed.id
        done = None
        while positions and positions[0][0] <= up_to:
            done = positions.pop(0)
        if done is not None:
            source.confirm(done[1])


def _batches(records: Sequence[Record], topic: str) -> Iterator[Any]:
    """The records as one transaction, in messages of a good size."""
    batch, size = pb.SourceBatch(), 0
    for r in records:
        if size >= _FRAME:
            yield batch
            batch, size = pb.SourceBatch(), 0
        m = batch.records.add(topic=r.topic or topic, timestamp_ms=r.timestamp_ms)
        if not m.topic:
            raise ValueError('a record has no topic: set its topic, or declare the config key "topic"')
        if r.partition >= 0:
            m.partition = r.partition
        if r.key is not None:
            m.key, m.key_form = _bytes(r.key)
        if r.value is not None:
            m.value, m.value_form = _bytes(r.value)
        for name, value in r.headers:
            m.headers.add(key=name, value=value)
        size += len(m.key) + len(m.value) + 50
    batch.ends = True
    yield batch


def _bytes(v: Any) -> Any:
    if isinstance(v, (bytes, bytearray, memoryview)):
        return bytes(v), pb.FORM_UNSPECIFIED
    if isinstance(v, str):
        return v.encode("utf-8", "replace"), pb.FORM_TEXT
    text = json.dumps(v, ensure_ascii=False, separators=(",", ":"), default=_not_json)
    return text.encode("utf-8", "replace"), pb.FORM_JSON


def _not_json(v: Any) -> Any:
    raise TypeError(
        f"a record's key or value contains a {type(v).__name__}, which JSON cannot hold; "
        "convert it to text or a number, for example with str()"
    )


class _SinkRun(_Run):
    def run(self, c: type[Connector]) -> Iterator[Any]:
        sink = c()
        assert isinstance(sink, Sink)
        tables: dict[int, Any] = {}
        records: list[Record] = []
        next_offsets: dict[Any, int] = {}
        try:
            sink.open(self.task(c.declared()))
            yield pb.SinkResponse(opened=pb.Opened())
            while True:
                r = self.calls.get()
                if r is None or self.stopped.is_set():
                    return
                kind = r.WhichOneof("kind")
                if kind == "assigned":
                    yield pb.SinkResponse(positions=pb.TopicOffsets())
                elif kind == "records":
                    for t in r.records.tables:
                        tables[t.id] = _table(t)
                    records.extend(_record(m, tables) for m in r.records.records)
                    if not r.records.more:
                        answer = pb.Put()
                        if _call(answer, records, sink.write, records):
                            for x in records:
                                place = x._from, x.partition
                                next_offsets[place] = max(next_offsets.get(place, 0), x.offset + 1)
                        records = []
                        yield pb.SinkResponse(put=answer)
                elif kind == "flush":
                    flushed = pb.Flushed()
                    if _call(flushed, records, sink.flush):
                        for (topic, partition), offset in next_offsets.items():
                            flushed.offsets.add(topic=topic, partition=partition, offset=offset)
                    yield pb.SinkResponse(flushed=flushed)
        finally:
            sink.close()


def _call(answer: Any, records: list[Record], work: Any, *args: Any) -> bool:
    """Calls the sink, and puts into the answer what went wrong."""
    try:
        work(*args)
        return True
    except RecordError as e:
        places = {id(r): i for i, r in enumerate(records)}
        for record, reason in e.records:
            if id(record) not in places:
                answer.failure.CopyFrom(_failure(e))
                return False
            answer.bad.add(index=places[id(record)], reason=_valid(reason))
    except Exception as e:  # noqa: BLE001 - Millrace decides on any
        answer.failure.CopyFrom(_failure(e))
    return False


def _record(m: Any, tables: dict[int, Any]) -> Record:
    r = Record(topic=m.topic, partition=m.partition, offset=m.offset, timestamp_ms=m.timestamp_ms)
    r.headers = [(h.key, h.value if h.HasField("value") else None) for h in m.headers]
    if m.HasField("key"):
        r._key = _read(m.key, m.key_form)
    if m.HasField("change"):
        r._value = _change(m.change, tables)
    elif m.HasField("value"):
        r._value = _read(m.value, m.value_form)
    r._json = (m.key, m.value)
    r._from = m.read_from or m.topic
    return r


def _read(b: bytes, form: int) -> Any:
    if form == pb.FORM_TEXT:
        return b.decode()
    return _UNREAD if form == pb.FORM_JSON else b


def _table(t: Any) -> Any:
    """A table, with what reads the cells of each column."""
    columns = tuple(
        Column(
            name=c.name,
            declared=c.declared,
            family=pb.Family.Name(c.family)[len("FAMILY_") :],
            nullable=c.nullable,
            scale=c.scale,
            values=tuple(c.values),
        )
        for c in t.columns
    )
    return Table(name=t.name, database=t.database, columns=columns, key=tuple(columns[i].name for i in t.key))


def _change(c: Any, tables: dict[int, Any]) -> Change:
    table: Table = tables[c.table]
    return Change(
        op=pb.Op.Name(c.op)[len("OP_") :].lower(),
        table=table,
        before=_row(c.before, table) if c.HasField("before") else None,
        after=_row(c.after, table) if c.HasField("after") else None,
        time_ms=c.source.time_ms,
        sql=c.sql,
    )


def _row(row: Any, table: Table) -> dict[str, Any]:
    out: dict[str, Any] = {}
    for column, cell in zip(table.columns, row.cells):
        kind: str | None = cell.WhichOneof("kind")
        if kind == "absent":
            continue
        value = None if kind is None else getattr(cell, kind)
        if kind == "uint_value" and column.family in _LABELS:
            value = _LABELS[column.family](value, column.values)
        out[column.name] = value
    return out


# Values that are numbers on the wire and something else for people.
_LABELS: dict[str, Any] = {
    "BOOLEAN": lambda n, _: bool(n),
    "ENUM": lambda n, labels: labels[n - 1] if 0 < n <= len(labels) else "",
    "SET": lambda n, labels: [label for i, label in enumerate(labels) if n >> i & 1],
}
