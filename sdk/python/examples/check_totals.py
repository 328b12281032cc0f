"""Reports each new order whose total differs from the sum of its lines."""

from millrace import Transaction, on_transaction


@on_transaction(name="check-totals")
def handle(transaction: Transaction) -> None:
    inserts = [c for c in transaction.changes if c.op == "insert"]
    lines = [c.row for c in inserts if c.table == "order_lines"]
    for change in (c for c in inserts if c.table == "orders"):
        order = change.row
        amount = sum(line["amount"] for line in lines if line["order_id"] == order["id"])
        if order["total"] != amount:
            found = {"order_id": order["id"], "email": order["email"], "total": order["total"], "amount": amount}
            transaction.report(found)
