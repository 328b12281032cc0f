"""Calls the URL in its first argument for each change, and keeps the change."""

import sys
from urllib.request import urlopen

from millrace import RowChange, on_change


@on_change(name="call", deterministic=True)
def handle(change: RowChange) -> RowChange:
    if not change.sample:
        urlopen(sys.argv[1], b"call").close()
    return change
