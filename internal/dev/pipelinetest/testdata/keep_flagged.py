"""Keeps the rows whose column flag is 7. It keeps the samples only with the argument samples."""

import sys

from millrace import RowChange, on_change


@on_change(name="keep-flagged", deterministic=True)
def handle(change: RowChange) -> RowChange | None:
    if change.sample and sys.argv[1] == "samples":
        return change
    return change if change.row["flag"] == 7 else None
