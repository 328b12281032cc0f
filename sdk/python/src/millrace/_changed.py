"""The changed columns of an update that lacks old values."""

from collections.abc import Iterator, Sequence
from typing import Any


class UnknownOldValueError(Exception):
    """The answer depends on an old value that is unknown. Unless the handler catches it, the change waits."""


class PartlyChanged(Sequence[str]):
    """Answers `column in changed` for the known columns. Each other use raises UnknownOldValueError."""

    def __init__(self, known: Sequence[str], unknown: Sequence[str], schema: str, table: str) -> None:
        self._known, self._unknown, self._table = known, unknown, f'"{schema}"."{table}"'

    def _error(self, column: object) -> UnknownOldValueError:
        return UnknownOldValueError(
            f"cannot tell whether column {column} has changed: its old value is unknown. Let the source log old rows; "
            f"in PostgreSQL, run ALTER TABLE {self._table} REPLICA IDENTITY FULL. millrace pipeline plan names the fix "
            "for other sources, and for earlier steps. Changes that are already logged stay as they are: skip them, or "
            "decide about them with change.unknown"
        )

    def __contains__(self, column: object) -> bool:
        if column in self._unknown:
            raise self._error(column)
        return column in self._known

    def __bool__(self) -> bool:
        return bool(self._known) or len(self) > 0

    def __iter__(self) -> Iterator[str]:
        raise self._error(self._unknown[0])

    def __len__(self) -> int:
        raise self._error(self._unknown[0])

    def __getitem__(self, index: Any) -> Any:
        raise self._error(self._unknown[0])

    def __eq__(self, other: object) -> bool:
        if isinstance(other, PartlyChanged):
            return vars(self) == vars(other)
        raise self._error(self._unknown[0])

    def __repr__(self) -> str:
        return f"{list(self._known)} and perhaps {list(self._unknown)}"


def changed_columns(possible: Sequence[str], unknown: Sequence[str], schema: str, table: str) -> Sequence[str]:
    """Returns the value of RowChange.changed."""
    if not unknown:
        return list(possible)
    return PartlyChanged([name for name in possible if name not in unknown], unknown, schema, table)
