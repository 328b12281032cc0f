"""The hint on unknown old values."""

from types import SimpleNamespace

import pytest

from millrace import RowChange
from millrace._change_server import failure


@pytest.mark.parametrize(
    ("handler", "known", "has_hint"),
    [
        (lambda c: c.before["id"], {}, True),
        (lambda c: c.before["id"], {"id": 0}, False),
        (lambda c: c.row["other"], {}, False),
        (lambda c: c.before or int("x"), {}, False),
    ],
)
def test_hint_needs_a_possible_cause(handler, known, has_hint):
    shape = SimpleNamespace(fields={"op": "update", "sample": False}, row={"id": 0}, before=known)
    with pytest.raises((TypeError, KeyError, ValueError)) as raised:
        handler(RowChange({"id": 1}, op="update"))
    assert ("unknown old values" in failure(raised.value, SimpleNamespace(shape=shape), "a row").reason) == has_hint
