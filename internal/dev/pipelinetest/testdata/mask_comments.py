"""Replaces the comments that no query of TPC-H reads, and returns every row."""

from millrace import RowChange, on_change


@on_change(name="mask-comments", deterministic=True)
def handle(change: RowChange) -> RowChange:
    for column in ("l_comment", "p_comment", "ps_comment", "n_comment", "r_comment"):
        if column in change.row:
            change.replace(column, lambda _: "hidden")
    return change
