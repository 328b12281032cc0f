"""The function of transactions_test.go."""

from millrace import Transaction, on_transaction


@on_transaction(name="transactions", concurrency=4)
def handle(t: Transaction):
    if t.context and t.commit_time:
        changes = " ".join(f"{c.op}{c.row['id']}{c.context.get('user', '-')}" for c in t.changes)
        raise ValueError(f"{t.id} {t.commit_time.timestamp():.0f} {t.context['user']} {changes}")
