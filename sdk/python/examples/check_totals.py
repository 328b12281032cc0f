"""Reports each new order whose total differs from the sum of its lines."""

from urllib.request import Request, urlopen

from millrace import ConfigKey, Transaction, on_transaction


@on_transaction(name="check-totals", config=[ConfigKey("url", required=True)])
def handle(transaction: Transaction, config: dict[str, str]) -> None:
    inserts = [c for c in transaction.changes if c.op == "insert"]
    lines = [c.row for c in inserts if c.table == "order_lines"]
    for change in (c for c in inserts if c.table == "orders"):
        order = change.row
        amount = sum(line["amount"] for line in lines if line["order_id"] == order["id"])
        if order["total"] != amount:
            text = f"order {order['id']} of {order['email']}: total {order['total']}, lines {amount}"
            urlopen(Request(config["url"], text.encode(), {"Idempotency-Key": change.id}), timeout=10).close()
