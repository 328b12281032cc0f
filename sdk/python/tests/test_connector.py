"""Connectors over their real wire: a program launched as a node launches it."""

import os
import pathlib
import queue
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from millrace._proto import connector_pb2 as pb
from millrace._proto import connector_pb2_grpc as rpc

EXAMPLE = pathlib.Path(__file__).parent.parent / "examples" / "tides.py"


@pytest.fixture
def stub(tmp_path: pathlib.Path) -> Iterator[Any]:
    address = f"{tmp_path}/fn.sock"
    env = {**os.environ, "MILLRACE_LISTEN": f"unix://{address}", "MILLRACE_PROTOCOL": "1"}
    program = subprocess.Popen([sys.executable, str(EXAMPLE)], stdin=subprocess.PIPE, env=env)
    with grpc.insecure_channel(f"unix:{address}") as channel:
        grpc.channel_ready_future(channel).result(timeout=30)
        yield rpc.ConnectorStub(channel)
    assert program.stdin is not None
    program.stdin.close()
    assert program.wait(timeout=10) == 0


class Stream:
    """A task as a node drives it."""

    def __init__(self, call: Any, request: Any, name: str, **config: str):
        self.requests: queue.Queue[Any] = queue.Queue()
        self.request = request
        self.send(open=pb.Open(connector="x", tasks=1, config={"connector.class": name, **config}))
        self.answers = call(iter(self.requests.get, None))

    def send(self, **kind: Any) -> None:
        self.requests.put(self.request(**kind))

    def next(self, kind: str) -> Any:
        answer = next(self.answers)
        assert answer.WhichOneof("kind") == kind, answer
        return getattr(answer, kind)

    def stop(self) -> None:
        self.send(stop=pb.Stop())
        assert not list(self.answers)


def test_describe(stub: Any) -> None:
    tides, shore = stub.Describe(pb.DescribeRequest()).classes
    assert (tides.name, tides.kind, tides.doc) == ("tides", pb.KIND_SOURCE, "Writes the levels of a tide table.")
    assert [(k.name, k.type, k.default_value) for k in tides.config] == [
        ("topic", "STRING", "tides"),
        ("levels", "LONG", "10"),
    ]
    assert shore.config[0].required
    bad = stub.Validate(pb.ValidateRequest(config={"connector.class": "tides", "levels": "many"}))
    assert [k.name for k in bad.keys] == ["levels"]


def test_source(stub: Any) -> None:
    stored = None
    for first in (0, 3):
        s = Stream(stub.Source, pb.SourceRequest, "tides", levels="5")
        question = s.next("read_offsets")
        offset = pb.SourceOffset(partition=question.partitions[0], position=stored)
        s.send(offsets=pb.StoredOffsets(id=question.id, offsets=[offset]))
        s.next("opened")
        for n in range(first, first + 2):
            batch = s.next("batch")
            assert batch.ends and batch.records[0].value == b'{"level":%d}' % n
            assert (batch.records[0].topic, batch.records[0].key) == ("tides", b"%d" % n)
            s.send(committed=pb.Committed(id=batch.id))
            stored = '{"position":3}'
        s.send(stop=pb.Stop())


def test_sink(stub: Any, tmp_path: pathlib.Path) -> None:
    s = Stream(stub.Sink, pb.SinkRequest, "shore", file=str(tmp_path / "out"))
    s.next("opened")
    s.send(assigned=pb.Assigned())
    s.next("positions")

    def put(*values: Any) -> Any:
        for i, v in enumerate(values):  # in several messages
            r = pb.Record(topic="t", partition=0, offset=i, value=v, value_form=pb.FORM_JSON)
            s.send(records=pb.SinkRecords(records=[r], more=i + 1 < len(values)))
        return s.next("put")

    answer = put(b'{"level":1}', b"[1]", None)
    assert [b.index for b in answer.bad] == [1, 2]
    assert put(b'{"level":1}', b'{"level":2}') == pb.Put()
    s.send(flush=pb.Flush())
    assert s.next("flushed").offsets[0].offset == 2
    assert (tmp_path / "out").read_text() == "1\n2\n"
    s.stop()


def test_changes() -> None:
    from millrace._connector_server import _change, _table

    columns = [
        pb.Column(name="id", family=pb.FAMILY_BIGINT),
        pb.Column(name="kind", family=pb.FAMILY_ENUM, values=["a", "b"]),
        pb.Column(name="note", family=pb.FAMILY_TEXT),
        pb.Column(name="gone", family=pb.FAMILY_TEXT),
    ]
    table = _table(pb.Table(id=1, name="t", columns=columns, key=[0]))
    row = pb.Row(cells=[pb.Cell(int_value=7), pb.Cell(uint_value=2), pb.Cell(), pb.Cell(absent=True)])
    change = _change(pb.Change(op=pb.OP_CREATE, table=1, after=row), {1: table})
    assert (change.op, change.key) == ("create", {"id": 7})
    assert change.after == {"id": 7, "kind": "b", "note": None}
