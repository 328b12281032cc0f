"""The gRPC server behind a function."""

import inspect
import os
import signal
import stat
import sys
import textwrap
import threading
import traceback
from concurrent import futures
from dataclasses import dataclass
from typing import Any, Callable, Dict, Iterable, List, Optional, Tuple, Union

import grpc

from ._calls import Calls, settle, wait
from ._input import wait_for_end_of_input
from ._lanes import Job
from ._proto import transform_pb2 as pb
from ._proto import transform_pb2_grpc as rpc
from ._record import IGNORE, Ignore, Record, RetryError
from ._stream import Stream

Handler = Callable[..., Any]

MAX_MESSAGE = 64 << 20

# How many instances may use a function that runs as a service: each has a stream, which holds a thread for as long as it is open. Threads are made when they are needed.
MAX_STREAMS = 1000

DRAIN_SECONDS = 25
"""How long a service waits for its open calls after SIGTERM. Kubernetes kills after 30 seconds."""


@dataclass(frozen=True)
class ConfigKey:
    """A setting of the function, given in the pipeline as function.config.<name>. `parse` reads its text (int, float, a function of
    yours); what it raises refuses the setting with that reason."""

    name: str
    doc: str = ""
    required: bool = False
    default: str = ""
    secret: bool = False
    parse: Callable[[str], Any] = str


class Function(rpc.TransformServicer):
    """A function: what @function makes of a handler. Calling it calls the handler, so that it can be tested as it is."""

    def __init__(
        self,
        handler: Handler,
        name: str,
        version: str,
        description: str,
        config: List[ConfigKey],
        init: Optional[Callable[[Dict[str, Any]], Any]],
        batch: int = 0,
        concurrency: Optional[int] = None,
    ):
        self._calls = Calls(handler, concurrency)
        self._options: Optional[pb.ChangeOptions] = None
        self.handler, self.name, self.version, self.batch = handler, name, version, batch
        self.description, self.config_keys, self._init = description, config, init
        self._takes_config = len(inspect.signature(handler).parameters) > 1
        self.__doc__ = handler.__doc__

    def __call__(self, record: Any, config: Optional[Dict[str, str]] = None) -> Any:
        """Calls the handler, for tests. `config` is text, as in the pipeline; missing settings have their defaults."""
        return self._call(record, self._read(config or {}) if self._takes_config else {})

    def _call(self, record: Any, config: Dict[str, Any]) -> Any:
        return self.handler(record, config) if self._takes_config else self.handler(record)

    def _read(self, given: Any) -> Dict[str, Any]:
        """The settings with their types and defaults. ValueError names all that is wrong."""
        config: Dict[str, Any] = dict(given)
        problems = []
        for k in self.config_keys:
            text = given[k.name] if k.name in given else k.default
            if k.name not in given and not k.default:
                if k.required:
                    problems.append(f"{k.name} is required")
                continue
            try:
                config[k.name] = k.parse(text)
            except Exception as e:
                problems.append(f"{k.name} is invalid ({type(e).__name__})" if k.secret else f"{k.name} is {text!r}: {e}")
        if problems:
            raise ValueError("; ".join(problems))
        return config

    def Describe(self, request: Any, context: Any) -> Any:
        keys = [pb.ConfigKey(name=k.name, doc=k.doc, required=k.required, default_value=k.default, secret=k.secret) for k in self.config_keys]
        return pb.DescribeResponse(
            name=self.name,
            version=self.version,
            description=self.description,
            config=keys,
            max_batch_records=self.batch,
            changes=self._options,
            concurrency=self._concurrency(),
        )

    def Apply(self, requests: Iterable[Any], context: Any) -> Iterable[Any]:
        return Stream(self).serve(requests)

    def _concurrency(self) -> int:
        """A handler of lists declares none, so that it gets one large batch at a time."""
        return 0 if self.batch else self._calls.limit

    def _changes(
        self, request: pb.ChangeBatch, shapes: List[Any], config: Dict[str, Any], discard: bool
    ) -> Union[Job, pb.ApplyResponse]:
        raise NotImplementedError("only @on_change handles changes")

    def _configure(self, request: Any) -> Tuple[Dict[str, Any], str]:
        try:
            config = self._read(request.config)
            if self._init is not None:
                wait(self._init(config))
        except Exception as e:  # the reason goes to the user, whatever it is
            return {}, _valid(str(e)) or type(e).__name__
        return config, ""

    def _records(self, batch: pb.Batch, config: Dict[str, Any], discard: bool) -> Union[Job, pb.ApplyResponse]:
        def respond(results: List[Any]) -> pb.ApplyResponse:
            return pb.ApplyResponse(result=pb.BatchResult(id=batch.id, results=results))

        if self.batch:
            return respond(self._many(batch.records, config, discard))
        return Job(
            batch.records,
            lambda r: r.key if r.HasField("key") else (r.topic, r.partition),
            lambda r: self._one(r, config, discard),
            respond,
            pb.Result,
        )

    async def _one(self, r: Any, config: Dict[str, Any], discard: bool) -> Any:
        record, given = _input(r)
        try:
            out = self._call(record, config)
            if not isinstance(out, Record):
                out = await settle(out)
        except Exception as e:
            return _failed(e, subject=_record_label(r))
        return _DROP if discard else _result(given, out)

    def _many(self, batch: Any, config: Dict[str, Any], discard: bool) -> List[Any]:
        inputs = [_input(r) for r in batch]
        try:
            returned = wait(self._call([record for record, _ in inputs], config))
            if discard and not inspect.isgenerator(returned):  # a generator has not run yet
                returned = ()
            outs = list(returned)
            if discard:
                return [_DROP] * len(inputs)
            if len(outs) != len(inputs):
                raise ValueError(f"the handler returned {len(outs)} results for {len(inputs)} records")
            return [_result(given, out) for (_, given), out in zip(inputs, outs)]
        except Exception as e:
            if len(inputs) == 1 or isinstance(e, RetryError):
                return [_failed(e)] * len(inputs)
        # One record may be to blame, so each gets a call of its own.
        return [result for r in batch for result in self._many([r], config, discard)]


def _input(r: Any) -> Tuple[Record, Record]:
    """The record for the handler, and another one that stays as it is."""
    value = r.value if r.HasField("value") else None
    key = r.key if r.HasField("key") else None
    headers = [(h.key, h.value if h.HasField("value") else None) for h in r.headers]
    given = Record(value, key, r.topic, r.partition, r.offset, r.timestamp_ms, headers)
    given._id = r.id
    return given.copy(), given


def _record_label(r: Any) -> str:
    return f"the record with the key {r.key.decode(errors='replace')}" if r.key else ""


def _failed(e: Exception, quiet: bool = False, subject: str = "") -> Any:
    frames = e.__traceback__
    while frames and frames.tb_frame.f_globals.get("__package__") == __package__:  # the SDK's calls explain nothing
        frames = frames.tb_next
    trace = _valid("".join(traceback.format_exception(type(e), e, frames)))
    if not quiet:
        # In one piece, so that the tracebacks of several threads do not mix. The worker logs one entry for it.
        named = f"The handler has failed on {subject}:\n" + textwrap.indent(trace, "    ")
        sys.stderr.write(_valid(named) if subject else trace)
    reason = _valid(f"{type(e).__name__}: {e}")
    result = pb.Result(action=pb.ACTION_FAIL, reason=reason, trace=trace)
    if isinstance(e, RetryError):
        result.retriable, result.retry_after_ms = True, _milliseconds(e.retry_after)
    return result


def _milliseconds(seconds: Any) -> int:
    """Returns 0 for anything but a number of seconds, because a service's header can have any content."""
    try:
        return min(max(int(float(seconds) * 1000), 0), 1 << 53)
    except (TypeError, ValueError, OverflowError):
        return 0


def _result(given: Record, out: Union[Record, Iterable[Record], Ignore, None]) -> Any:
    if out is None:
        return _DROP
    if out is IGNORE:
        return _IGNORE
    if isinstance(out, Record):
        # Bytes do not change, so the same ones say what the worker has.
        if (
            out.value is given.value
            and out.key is given.key
            and out.topic == given.topic
            and out.timestamp_ms == given.timestamp_ms
            and out.headers == given.headers
        ):
            return _KEEP
        out = (out,)
    try:
        out = list(out)
        records = [_output(o, given.topic) for o in out]
    except Exception as e:
        return pb.Result(action=pb.ACTION_FAIL, reason=_valid(f"the handler returned a value that is not a record: {e}"))
    if not records:
        return _DROP
    if len({id(o) for o in out}) < len(out):  # to() and set_json() change the record that they are called on
        return pb.Result(action=pb.ACTION_FAIL, reason="the handler returned one record twice; record.copy() makes another one")
    return pb.Result(action=pb.ACTION_REPLACE, records=records)


_DROP = pb.Result(action=pb.ACTION_DROP)
_IGNORE = pb.Result(action=pb.ACTION_DROP, ignore=True)
_KEEP = pb.Result(action=pb.ACTION_KEEP)


def _valid(text: str) -> str:
    """The text as it can be sent: lone surrogates would break the stream."""
    return text.encode("utf-8", "replace").decode()


def _output(o: Record, came_from: str) -> Any:
    out = pb.OutputRecord(key=o.key, value=o.value, timestamp_ms=o.timestamp_ms)
    if o.topic != came_from:
        out.topic = o.topic
    for name, value in o.headers:
        out.headers.add(key=name, value=value)
    return out


def function(
    name: str,
    version: str = "0.0.0",
    description: str = "",
    config: Optional[List[ConfigKey]] = None,
    init: Optional[Callable[[Dict[str, Any]], Any]] = None,
    serve: Optional[bool] = None,
    batch: int = 0,
    concurrency: Optional[int] = None,
) -> Callable[[Handler], Function]:
    """Makes a function of a handler, which takes the record, or the record and the settings. In a file that is run as a program it also serves it, until the worker ends it; so the handler
    stands last in that file, below what it uses. In an imported module it just makes the function, for tests.

    With `batch` the handler takes a list of up to so many records, and returns a list with what becomes of each. If it raises, it is called again with each
    record alone, so that the others pass.

    `concurrency` is the number of keys that the handler processes at the same time. The default is 128 for an async
    handler, and 1 for a plain one, which runs in threads."""

    def wrap(handler: Handler) -> Function:
        about = description or (handler.__doc__ or "").strip()
        return _serve_if_main(Function(handler, name, version, about, config or [], init, batch, concurrency), serve)

    return wrap


def _serve_if_main(f: Function, serve: Optional[bool]) -> Function:
    if serve or (serve is None and getattr(f.handler, "__module__", "") == "__main__"):
        _serve_and_exit(f)
    return f


def _serve_and_exit(f: Function) -> None:
    if not os.environ.get("MILLRACE_LISTEN"):
        print(f"{f.name} is a Millrace function; a worker must start it (function.command in a connector of class transform)", file=sys.stderr)
        raise SystemExit(1)
    if hasattr(sys.stdout, "reconfigure"):
        sys.stdout.reconfigure(line_buffering=True)  # what it prints is logged at once, and not lost when a signal ends it
    for s in (signal.SIGTERM, signal.SIGINT):
        signal.signal(s, _exit_now)
    serve_forever(f)
    raise SystemExit(0)


def serve_forever(f: Function) -> None:
    """Serves a function where MILLRACE_LISTEN says, until standard input closes; as a service, with /dev/null or a terminal there, until a signal."""
    protocol = os.environ.get("MILLRACE_PROTOCOL", "1")
    if protocol != "1":
        raise RuntimeError(f"the worker uses protocol {protocol}, but this function only supports 1")
    address = os.environ["MILLRACE_LISTEN"]
    if address.startswith("unix://"):
        address = "unix:" + address[len("unix://") :]
    options = [("grpc.max_receive_message_length", MAX_MESSAGE), ("grpc.max_send_message_length", MAX_MESSAGE)]
    server = grpc.server(futures.ThreadPoolExecutor(max_workers=MAX_STREAMS), options=options)
    rpc.add_TransformServicer_to_server(f, server)
    if server.add_insecure_port(address) == 0:
        raise RuntimeError(f"can't listen on {address}")
    server.start()
    if _launched():
        wait_for_end_of_input()
    else:
        _drain_at_sigterm(server)
        server.wait_for_termination()
    server.stop(grace=1).wait()


def _exit_now(*_: Any) -> None:
    os._exit(0)


def _drain_at_sigterm(server: grpc.Server) -> None:
    """Makes SIGTERM end the process after its open calls, unless the program has its own handler.

    The server sends GOAWAY. Workers then await their open calls, and close their streams."""

    def drain(*_: Any) -> None:
        signal.signal(signal.SIGTERM, _exit_now)
        server.stop(grace=DRAIN_SECONDS).wait()
        _exit_now()

    is_main_thread = threading.current_thread() is threading.main_thread()
    if is_main_thread and signal.getsignal(signal.SIGTERM) in (signal.SIG_DFL, _exit_now):
        signal.signal(signal.SIGTERM, drain)


def _launched() -> bool:
    """Whether standard input is a worker's, whose end is the function's. A service's is /dev/null, which has ended already, a terminal, or closed."""
    try:
        return sys.stdin is not None and not stat.S_ISCHR(os.fstat(0).st_mode)
    except OSError:
        return False
