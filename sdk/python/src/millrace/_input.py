"""Standard input, which the worker closes to end the process."""

import os
import select

_POLL_SECONDS = 0.5


def wait_for_end_of_input() -> None:
    """Returns when standard input closes.

    Python runs signal handlers only in the main thread, between two calls. A read without a timeout would miss a
    signal that reaches another thread, or that arrives just before the read."""
    while not select.select([0], [], [], _POLL_SECONDS)[0] or os.read(0, 4096):
        pass
