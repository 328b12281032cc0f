from hashlib import sha256

from millrace import RowChange, on_change


@on_change(name="mask-emails")
def handle(change: RowChange) -> RowChange:
    change.replace("email", lambda address: sha256(address.encode()).hexdigest())
    change.row.pop("phone", None)
    return change
