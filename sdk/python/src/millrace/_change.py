"""The typed change of a row, and the state of its key."""

from __future__ import annotations

import dataclasses
import json
import math
import re
from collections.abc import Callable
from datetime import date, datetime, time, timezone
from decimal import Decimal
from typing import Any

from ._proto import transform_pb2 as pb

_UTC = timezone.utc  # noqa: UP017 - Python 3.9 has no datetime.UTC


class Json(str):
    """The text of a JSON column. json.loads reads it. To write a JSON column, store a dict or a list."""


class _SpecialTime(str):
    """A date or time that Python's types cannot hold, such as 0000-00-00 or infinity."""

    type: Any


class State:
    """The JSON value of one key. It commits together with the output.

    In a unit test, pass the same State() with all changes of a key."""

    def __init__(self, value: bytes = b"") -> None:
        self._value = value
        self._update: pb.StateUpdate | None = None

    def get(self, default: Any = None) -> Any:
        """Returns a copy of the state, or `default` if the key has none."""
        return json.loads(self._value) if self._value else default

    def set(self, value: Any, ttl: float | None = None) -> None:
        """Replaces the state. It expires after `ttl` seconds, or never."""
        self._value = _dump(value).encode()
        self._update = pb.StateUpdate(value=self._value, ttl_ms=0 if ttl is None else max(1, math.ceil(ttl * 1000)))

    def delete(self) -> None:
        """Removes the state."""
        self._value, self._update = b"", pb.StateUpdate()


class _NoState(State):
    def _refuse(self, *args: Any, **kwargs: Any) -> Any:
        raise RuntimeError("the function has no state: declare it with @on_change(…, state=True)")

    get = set = delete = _refuse


@dataclasses.dataclass
class RowChange:
    """The change of one row, whatever the topic's format.

    Values are None, str, bytes, bool, int, float, Decimal, date, time, datetime or Json."""

    row: dict[str, Any]
    """The row after an insert or update, or before a delete. It lacks columns that the source has not logged."""
    op: str = "insert"
    """insert, update or delete. A row of a snapshot is an insert."""
    schema: str = ""
    table: str = ""
    key: list[str] = dataclasses.field(default_factory=list)
    """The names of the key's columns."""
    before: dict[str, Any] | None = None
    """The row before an update, as far as the source has logged it. It never reaches the output."""
    id: str = ""
    """The same in every retry. Use it as the idempotency key of a request."""
    topic: str = ""
    """If you set it, it routes the change. The topic must be in transform.routes."""
    sample: bool = False
    """Marks an invented row, whose result tells sinks the table's columns. Cause no side effects for it."""
    state: State = dataclasses.field(default_factory=_NoState)

    def replace(self, column: str, value: Any) -> RowChange:
        """Sets a column, unless it is NULL or missing. `value` can be a function of the present value."""
        if self.row.get(column) is not None:
            self.row[column] = value(self.row[column]) if callable(value) else value
        return self

    def copy(self) -> RowChange:
        """Returns a change with its own row and key."""
        return dataclasses.replace(self, row=dict(self.row), key=list(self.key))


def _dump(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def _microseconds(text: str) -> str:
    """Returns a time with six fraction digits, which Python 3.9 needs."""
    if re.search(r"\.\d{7}", text):
        raise ValueError("Python has no nanoseconds")
    return re.sub(r"\.\d+", lambda m: m[0].ljust(7, "0"), text)


def _time(text: str) -> time:
    if text.startswith("24"):
        raise ValueError("newer Pythons would read 24:00 as 00:00")
    return time.fromisoformat(_microseconds(text))


_READERS: dict[int, Callable[[str], Any]] = {
    pb.TYPE_UNSPECIFIED: lambda _: None,
    pb.TYPE_BOOLEAN: lambda text: text == "true",
    pb.TYPE_INTEGER: int,
    pb.TYPE_FLOAT: float,
    pb.TYPE_DECIMAL: Decimal,
    pb.TYPE_DATE: date.fromisoformat,
    pb.TYPE_TIME: _time,
    pb.TYPE_DATETIME: lambda text: datetime.fromisoformat(_microseconds(text)),
    pb.TYPE_INSTANT: lambda text: datetime.fromisoformat(_microseconds(text[:-1])).replace(tzinfo=_UTC),
    pb.TYPE_JSON: Json,
}


def read_value(field: pb.Field) -> Any:
    """Returns the Python value of a field."""
    if field.type == pb.TYPE_BYTES:
        return field.value
    text = field.value.decode()
    try:
        return _READERS.get(field.type, str)(text)
    except ValueError:
        special = _SpecialTime(text)
        special.type = field.type
        return special


def write_value(name: str, value: Any) -> pb.Field:
    """Returns the field of a Python value."""
    if value is None:
        return pb.Field(name=name)
    if isinstance(value, (bytes, bytearray)):
        return pb.Field(name=name, type=pb.TYPE_BYTES, value=bytes(value))
    kind, text = _text_of(name, value)
    return pb.Field(name=name, type=kind, value=text.encode())


def _text_of(name: str, value: Any) -> tuple[Any, str]:
    if isinstance(value, _SpecialTime):
        return value.type, value
    if isinstance(value, str):
        return pb.TYPE_JSON if isinstance(value, Json) else pb.TYPE_TEXT, value
    if isinstance(value, bool):
        return pb.TYPE_BOOLEAN, str(value).lower()
    if isinstance(value, int):
        return pb.TYPE_INTEGER, str(int(value))
    if isinstance(value, float):
        return pb.TYPE_FLOAT, repr(float(value))
    if isinstance(value, Decimal):
        return pb.TYPE_DECIMAL, format(value, "f")
    if isinstance(value, datetime) and value.tzinfo:
        return pb.TYPE_INSTANT, value.astimezone(_UTC).isoformat().replace("+00:00", "Z")
    if isinstance(value, date):
        return pb.TYPE_DATETIME if isinstance(value, datetime) else pb.TYPE_DATE, value.isoformat()
    if isinstance(value, time) and not value.tzinfo:
        return pb.TYPE_TIME, value.isoformat()
    if isinstance(value, (dict, list)):
        try:
            return pb.TYPE_JSON, _dump(value)
        except TypeError as e:
            raise TypeError(f"column {name}: {e}; convert the value with str() or float()") from None
    raise TypeError(f"column {name} cannot hold a {type(value).__name__}")
