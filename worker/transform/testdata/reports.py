"""The function of reports_test.go."""

import os
from decimal import Decimal

from millrace import on_change, on_transaction


def check(owner, change):
    owner.report({"amount": Decimal("1.50"), "row": change.row["id"]})
    if change.context:
        raise ValueError("failed after its report")


def handle_change(change):
    check(change, change)


def handle_transaction(transaction):
    for change in transaction.changes:
        check(transaction, change)


if os.environ["PER"] == "transaction":
    on_transaction(name="check", serve=True)(handle_transaction)
else:
    on_change(name="check", deletes=True, serve=True)(handle_change)
