"""Replaces the values of the column that the variable COLUMN names."""

import os

from millrace import RowChange, on_change


@on_change(name="mask-column", deterministic=True)
def handle(change: RowChange) -> RowChange:
    change.replace(os.environ["COLUMN"], lambda _: "hidden")
    return change
