"""Functions that handle the changes of rows."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from ._calls import settle
from ._change import RowChange, State, read_value, write_value
from ._proto import transform_pb2 as pb
from ._server import ConfigKey, Function, _failed, _serve_if_main


class ChangeFunction(Function):
    """The result of @on_change. Calling it calls the handler, for tests."""

    def _configure(self, request: Any) -> tuple[dict[str, Any], str]:
        if not request.changes:
            return {}, "this worker is too old for @on_change: upgrade it"
        return super()._configure(request)

    def _changes(self, batch: pb.ChangeBatch, config: dict[str, Any]) -> list[pb.ChangeResult]:
        states = list(batch.states)
        blocked: set[int] = set()  # the groups that wait for a retry

        async def call(change: pb.Change) -> pb.ChangeResult:
            if change.group in blocked:
                return pb.ChangeResult()
            try:
                return await self._change(change, states, config)
            except Exception as e:  # noqa: BLE001 - any error of the handler fails only its change
                failed = _failed(e)
                if failed.retriable:
                    blocked.add(change.group)
                return pb.ChangeResult(action=failed.action, reason=failed.reason, retriable=failed.retriable)

        return self._calls.run(batch.changes, lambda change: change.group, call)

    async def _change(self, c: pb.Change, states: list[bytes], config: dict[str, Any]) -> pb.ChangeResult:
        given = {f.name: (read_value(f), f) for f in c.row}
        row = {name: value for name, (value, _) in given.items()}
        before = {f.name: read_value(f) for f in c.before} or None
        change = RowChange(row, c.op, c.schema, c.table, list(c.key), before, c.id, sample=c.sample)
        if states:
            change.state = State(states[c.group])
        out = await settle(self._call(change, config))
        made = [] if out is None else out if isinstance(out, (list, tuple)) else [out]
        if len({id(x) for x in made}) < len(made):
            raise ValueError("the handler returned one change twice; change.copy() makes another one")
        changes = [_output(x, given) for x in made]
        if states:
            states[c.group] = change.state._value
        action = pb.ACTION_REPLACE if changes else pb.ACTION_DROP
        return pb.ChangeResult(action=action, changes=changes, state=change.state._update)


def _output(change: Any, given: dict[str, tuple[Any, pb.Field]]) -> pb.Change:
    if not isinstance(change, RowChange):
        raise TypeError(f"the handler returned a {type(change).__name__} instead of a change")
    row = [
        given[name][1] if name in given and given[name][0] is value else write_value(name, value)
        for name, value in change.row.items()
    ]
    return pb.Change(op=change.op, table=change.table, key=change.key, topic=change.topic, row=row)


def on_change(
    name: str,
    version: str = "0.0.0",
    *,
    config: list[ConfigKey] | None = None,
    init: Callable[[dict[str, Any]], Any] | None = None,
    deletes: bool = False,
    state: bool = False,
    state_key: Sequence[str] = (),
    concurrency: int | None = None,
    serve: bool | None = None,
) -> Callable[[Callable[..., Any]], Function]:
    """Like @function, for a handler that takes a RowChange and returns it, a list of changes, or None to drop it.

    Deletes pass without a call. With `deletes`, the handler gets them too, and may change keys, tables and topics.
    With `state`, change.state belongs to the row's key, or to the values of the columns in `state_key`."""

    def wrap(handler: Callable[..., Any]) -> Function:
        description = (handler.__doc__ or "").strip()
        f = ChangeFunction(handler, name, version, description, config or [], init, concurrency=concurrency)
        columns = [state_key] if isinstance(state_key, str) else state_key
        f._options = pb.ChangeOptions(deletes=deletes, state=state, state_key=columns)
        return _serve_if_main(f, serve)

    return wrap
