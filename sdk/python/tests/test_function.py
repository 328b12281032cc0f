"""The SDK over its real wire: a process launched as the worker launches it."""

import importlib.util
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time

import grpc
import pytest

from millrace import ConfigKey, Record, RetryError, function
from millrace._proto import transform_pb2 as pb
from millrace._proto import transform_pb2_grpc as rpc

EXAMPLES = pathlib.Path(__file__).parent.parent / "examples"


def canal(**row):
    return json.dumps({"data": [row], "database": "shop", "old": None, "table": "orders", "type": "INSERT", "mysqlType": {"id": "int"}, "sqlType": {"id": 4}}).encode()


def load(name):
    spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.handle


def test_route_orders():
    handle = load("route_orders")
    assert handle(Record(canal(id="1", customer_id="5", unit_price="1.00"), topic="in")) is None
    assert handle(Record(canal(id="1", customer_id="500", unit_price="900.00"), topic="in")).topic == "orders.big"
    assert handle(Record(canal(id="1", customer_id="500", unit_price="9.00"), topic="in")).topic == "in"


def test_split_order():
    out = load("split_order")(Record(b'{"id":7,"lines":[{"sku":"a"},{"sku":"b"}]}', key=b"7"))
    assert [(r.key, r.json()) for r in out] == [(b"7-1", {"order": 7, "line": 1, "sku": "a"}), (b"7-2", {"order": 7, "line": 2, "sku": "b"})]


def test_change_keeps_what_it_does_not_touch():
    r = Record(canal(id="1", name="ü"))
    c = r.change()
    c.rows[0]["name"] = "x"
    c.add_column("total", "decimal(12,2)", 3)
    assert c.save().json()["mysqlType"] == {"id": "int", "total": "decimal(12,2)"}
    assert list(r.json()) == ["data", "database", "old", "table", "type", "mysqlType", "sqlType"]
    with pytest.raises(ValueError):
        Record(b"[1]").change()


def test_rows_that_are_replaced_are_written():
    value = json.dumps({"data": [{"id": "1"}, {"id": "2"}], "old": [{"id": "0"}, {}], "type": "UPDATE"}).encode()
    c = Record(value).change()
    c.rows = [row for row in c.rows if row["id"] != "1"]
    c.old = []
    assert c.save().json() == {"data": [{"id": "2"}], "old": [], "type": "UPDATE"}
    c = Record(b'{"data":null,"old":null,"type":"INSERT"}').change()
    assert c.save().value == b'{"data":null,"old":null,"type":"INSERT"}'
    c.rows.append({"id": "1"})
    assert c.save().value == b'{"data":[{"id":"1"}],"old":null,"type":"INSERT"}'
    c.type, c.table = "DELETE", "t"
    assert c.save().value == b'{"data":[{"id":"1"}],"old":null,"type":"DELETE","table":"t"}'


@pytest.fixture
def launched(tmp_path):
    """Launches a function's file as the worker does; yields a stub and the process."""
    processes = []

    def launch(path, address=f"unix://{tmp_path}/fn.sock", **how):
        env = {**os.environ, "MILLRACE_LISTEN": address, "MILLRACE_PROTOCOL": "1"}
        env.pop("PYTHONUNBUFFERED", None)  # a worker gives a clean environment
        p = subprocess.Popen([sys.executable, str(path)], env=env, **{"stdin": subprocess.PIPE, **how})
        processes.append(p)
        stub = rpc.TransformStub(grpc.insecure_channel(address.replace("unix://", "unix:")))
        for _ in range(200):
            try:
                stub.Describe(pb.DescribeRequest(), timeout=1)
                return stub, p
            except grpc.RpcError:
                time.sleep(0.05)
        raise AssertionError("the function does not answer")

    yield launch
    for p in processes:
        p.kill()
        p.wait()


EVIL = '''
from millrace import function, Record, RetryError

class Odd:
    def __getattr__(self, name):
        raise AttributeError("odd \\udcff")

def generator():
    yield Record(b"")
    raise RetryError("service away")

@function(name="evil", version="2")
def handle(r: Record):
    if r.value == b"header":
        r.headers.append(("h", None))
    if r.value == b"boom":
        raise ValueError("no good")
    if r.value == b"later":
        raise RetryError("service away")
    if r.value == b"odd":
        return 42
    if r.value == b"none":
        return []
    if r.value == b"print":
        print("seen")
    if r.value == b"surrogate":
        raise ValueError("no \\udcff")
    if r.value == b"odd surrogate":
        return [Odd()]
    if r.value == b"generator":
        return generator()
    if r.value == b"twice":
        return [r, r.to("audit")]
    if r.value == b"copied":
        return [r, r.copy().to("audit")]
    return r
'''


def test_over_the_wire(launched, tmp_path):
    path = tmp_path / "evil.py"
    path.write_text(EVIL)
    stub, process = launched(path)
    assert stub.Describe(pb.DescribeRequest()).name == "evil"
    values = [b"boom", b"later", b"odd", b"none", b"fine", None, b"header"]
    requests = [pb.ApplyRequest(configure=pb.Configure()), pb.ApplyRequest(batch=pb.Batch(id=9, records=[pb.Record(value=v, topic="in", key=b"k") for v in values]))]
    answers = stub.Apply(iter(requests))
    assert next(answers).configured.error == ""
    result = next(answers).result
    assert result.id == 9
    got = result.results
    assert [r.action for r in got] == [pb.ACTION_FAIL, pb.ACTION_FAIL, pb.ACTION_FAIL, pb.ACTION_DROP, pb.ACTION_KEEP, pb.ACTION_KEEP, pb.ACTION_REPLACE]
    assert got[0].reason == "ValueError: no good" and not got[0].retriable
    assert got[1].retriable
    assert got[6].records[0].value == b"header" and got[6].records[0].topic == "" and not got[6].records[0].headers[0].HasField("value")
    process.stdin.close()
    assert process.wait(timeout=10) == 0


def test_reasons_that_can_not_be_sent_as_they_are(launched, tmp_path):
    path = tmp_path / "evil.py"
    path.write_text(EVIL)
    stub, _ = launched(path)
    values = [b"surrogate", b"odd surrogate", b"generator", b"fine"]
    answers = stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure()), pb.ApplyRequest(batch=pb.Batch(id=1, records=[pb.Record(value=v) for v in values]))]))
    next(answers)
    got = next(answers).result.results
    assert [(r.action, r.reason, r.retriable) for r in got] == [
        (pb.ACTION_FAIL, "ValueError: no ?", False),
        (pb.ACTION_FAIL, "the handler returned a value that is not a record: odd ?", False),
        (pb.ACTION_FAIL, "RetryError: service away", True),
        (pb.ACTION_KEEP, "", False),
    ]


def test_a_record_and_its_copy(launched, tmp_path):
    path = tmp_path / "evil.py"
    path.write_text(EVIL)
    stub, _ = launched(path)
    answers = stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure()), pb.ApplyRequest(batch=pb.Batch(id=1, records=[pb.Record(value=v, topic="in") for v in (b"twice", b"copied")]))]))
    next(answers)
    twice, copied = next(answers).result.results
    assert twice.action == pb.ACTION_FAIL and "record.copy()" in twice.reason
    assert [r.topic for r in copied.records] == ["", "audit"]


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGINT])
def test_service(launched, tmp_path, end):
    """As docker run -d and systemd start it: standard input is /dev/null. What it has printed is there when a signal ends it."""
    path = tmp_path / "service.py"
    path.write_text(EVIL)
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        port = s.getsockname()[1]
    stub, process = launched(path, f"127.0.0.1:{port}", stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    answers = stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure()), pb.ApplyRequest(batch=pb.Batch(id=1, records=[pb.Record(value=b"print")]))]))
    assert [a.WhichOneof("kind") for a in answers] == ["configured", "result"]
    process.send_signal(end)
    assert process.communicate(timeout=60)[0] == b"seen\n"
    assert process.returncode == 0


def test_many_instances_of_a_service(launched, tmp_path):
    path = tmp_path / "service.py"
    path.write_text(EVIL)
    stub, _ = launched(path)
    done = threading.Event()

    def requests():
        yield pb.ApplyRequest(configure=pb.Configure())
        done.wait()

    try:
        streams = [stub.Apply(requests()) for _ in range(40)]
        assert stub.Describe(pb.DescribeRequest(), timeout=30).name == "evil"
        assert [next(s).configured.error for s in streams] == [""] * 40
    finally:
        done.set()


def test_config_is_refused_with_the_reason():
    def init(config):
        if config["limit"] > 9:
            raise ValueError("limit is more than 9")
        if config["limit"] < 0:
            raise ValueError("no \udcff")

    @function(name="f", config=[ConfigKey("limit", required=True, parse=int), ConfigKey("column", default="email"), ConfigKey("key", secret=True, parse=int, default="0")], init=init)
    def handle(record, config):
        return record.set_json(config)

    assert handle._configure(pb.Configure())[1] == "limit is required"
    error = handle._configure(pb.Configure(config={"limit": "x", "key": "hidden"}))[1]
    assert error == "limit is 'x': invalid literal for int() with base 10: 'x'; key is invalid (ValueError)"
    assert "hidden'" not in handle._configure(pb.Configure(config={"limit": "x", "key": "hidden"}))[1].split(";")[1].split(":")[0]
    assert handle._configure(pb.Configure(config={"limit": "10"}))[1] == "limit is more than 9"
    assert handle._configure(pb.Configure(config={"limit": "-1"}))[1] == "no ?"
    assert handle._configure(pb.Configure(config={"limit": "1"})) == ({"limit": 1, "column": "email", "key": 0}, "")
    assert handle(Record(b""), {"limit": "2"}).json() == {"limit": 2, "column": "email", "key": 0}
    assert issubclass(RetryError, Exception)


def test_settings_reach_the_handler(launched, tmp_path):
    path = tmp_path / "settings.py"
    path.write_text("""
from millrace import ConfigKey, function

@function(name="settings", config=[ConfigKey("n", default="1", parse=int)])
def handle(record, config):
    return record.set_json(config["n"] + 1)
""")
    stub, _ = launched(path)
    for n in (1, 5):  # each stream has its own
        answers = stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure(config={"n": str(n)})), pb.ApplyRequest(batch=pb.Batch(id=1, records=[pb.Record(value=b"")]))]))
        assert next(answers).configured.error == ""
        assert next(answers).result.results[0].records[0].value == str(n + 1).encode()


MANY = '''
from millrace import function, Record, RetryError

@function(name="many", batch=50)
def handle(records):
    print(len(records))
    for r in records:
        if r.value == b"bad":
            raise ValueError("no good")
        if r.value == b"away":
            raise RetryError("service away")
        if r.value == b"more":
            return records * 2
        r.value = (r.value or b"") + b"!"
    return [None if r.value == b"drop!" else [r, r.copy()] if r.value == b"two!" else r for r in records]
'''


def test_a_handler_of_batches(launched, tmp_path):
    path = tmp_path / "many.py"
    path.write_text(MANY)
    stub, process = launched(path, stdout=subprocess.PIPE)
    assert stub.Describe(pb.DescribeRequest()).max_batch_records == 50
    batches = [[b"a", b"drop", b"two"], [b"a", b"bad", b"b"], [b"a", b"away"], [b"more", b"b"]]
    requests = [pb.ApplyRequest(batch=pb.Batch(id=i, records=[pb.Record(value=v) for v in values])) for i, values in enumerate(batches)]
    answers = stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure()), *requests]))
    next(answers)
    got = [[(r.action, [o.value for o in r.records] or r.reason) for r in a.result.results] for a in answers]
    fail, replace = pb.ACTION_FAIL, pb.ACTION_REPLACE
    away, more = (fail, "RetryError: service away"), (fail, "ValueError: the handler returned 2 results for 1 records")
    assert got == [
        [(replace, [b"a!"]), (pb.ACTION_DROP, ""), (replace, [b"two!", b"two!"])],
        [(replace, [b"a!"]), (fail, "ValueError: no good"), (replace, [b"b!"])],  # what a failed call has changed is forgotten
        [away, away],
        [more, (replace, [b"b!"])],
    ]
    process.stdin.close()
    assert process.stdout.read().split() == [b"3", b"3", b"1", b"1", b"1", b"2", b"2", b"1", b"1"]


SIGNALS_A_THREAD = """
import signal, threading, time
from millrace import function

def terminate():
    time.sleep(0.5)  # the main thread waits for its input by then
    signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

@function(name="signals")
def handle(record):
    threading.Thread(target=terminate).start()
"""


def test_sigterm_ends_the_process_from_any_thread(launched, tmp_path):
    path = tmp_path / "signals.py"
    path.write_text(SIGNALS_A_THREAD)
    stub, process = launched(path)
    batch = pb.ApplyRequest(batch=pb.Batch(id=1, records=[pb.Record(value=b"a")]))
    list(stub.Apply(iter([pb.ApplyRequest(configure=pb.Configure()), batch])))
    assert process.wait(timeout=30) == 0
