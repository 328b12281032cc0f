"""The step of TestHandlersComputeAsSQL."""

from datetime import datetime, timedelta

from millrace import RowChange, on_change

NOON = datetime.fromisoformat("2024-08-01 12:00:00")


@on_change(name="values", deterministic=True)
def handle(change: RowChange) -> RowChange:
    row = change.row
    if row["tags"] is None:
        row["tags"] = []
    row["vip"] = "vip" in row["tags"]
    row["tags"].append(f"{row['code']}, {row['mood']}")
    row["amounts"] = [None if amount is None else amount + row["paid"] for amount in row["amounts"]]
    row["times"] = [time + timedelta(hours=1) for time in row["times"]]
    row["blobs"].reverse()
    for line in row["grid"]:
        line[0] += 1
    row["labels"] = row.pop("codes")
    row["total"], row["overpaid"] = row["paid"] + row["due"], row["paid"] > row["due"]
    row["late"] = row["placed"] >= NOON
    row["per_pack"] = row["units"] / row["packs"]
    row["cash"] *= row["packs"]
    return change
