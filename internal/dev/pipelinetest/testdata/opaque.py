"""Functions whose results are hard to check. The argument chooses one."""

import secrets
import sys

from millrace import IGNORE, Ignore, RowChange, on_change

KIND = sys.argv[1]
CREATES = KIND in ("split", "days")


@on_change(name=KIND, state=KIND in ("count", "first"), deletes=CREATES, deterministic=CREATES)
def handle(change: RowChange) -> RowChange | list[RowChange] | Ignore | None:
    if KIND == "mask":
        change.row["mail"] = secrets.token_hex(4)
        if change.row["state"] == "vip":
            change.row["state"] = "hidden"
    elif KIND == "hide" and "card" in change.row:
        change.row["card"] = "hidden"
    elif KIND == "filter" and change.row["id"] % 2 == 0:
        return None
    elif KIND == "count":
        change.row["calls"] = (change.state.get() or 0) + 1
        change.state.set(change.row["calls"])
    elif KIND == "first":
        if change.state.get() is not None:
            return IGNORE
        change.state.set(True)
    elif KIND == "split":
        other = change.copy()
        other.table = "archive"
        return [change, other]
    elif KIND == "days":
        days = [change.copy() for _ in range(30)]
        for number, day in enumerate(days):
            day.table, day.row["id"] = "days", 100 * change.row["id"] + number
        return [change, *days]
    return change
