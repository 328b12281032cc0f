"""Posts each change with its id to a URL. With a second argument, it posts whole transactions."""

import sys
import urllib.request

import millrace


def post(*changes):
    text = "; ".join(f"{c.id} {c.op} {dict(c.row)}" for c in changes)
    try:
        urllib.request.urlopen(sys.argv[1], text.encode()).close()
    except OSError:
        raise ValueError("the receiver rejects the change") from None


if len(sys.argv) > 2:
    millrace.on_transaction(name="report")(lambda t: post(*t.changes))
else:
    millrace.on_change(name="report")(lambda c: post(c))
