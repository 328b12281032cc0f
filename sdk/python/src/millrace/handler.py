"""Runs a handler(event, context) that was written for AWS Lambda or Function Compute.

    python3 -m millrace.handler index.handler

The connector's function.event selects the events, which the worker builds."""

import importlib
import json
import logging
import sys
import time
from types import SimpleNamespace

from ._calls import wait
from ._record import Record, RetryError
from ._server import function


def main(path: str) -> None:
    """Serves the handler MODULE.FUNCTION."""
    module, _, name = path.replace("/", ".").rpartition(".")
    logging.basicConfig(level=logging.INFO)
    handler = getattr(importlib.import_module(module), name)

    @function(name=path, serve=True)
    def invoke(record: Record) -> Record:
        header = dict(record.headers).get("millrace.event")
        if header is None:
            raise ValueError("set function.event to the trigger for which the handler was written")
        call = json.loads(header)
        deadline = time.monotonic() + call["timeout_ms"] / 1000
        context = SimpleNamespace(
            aws_request_id=call["id"],
            function_name=call["name"],
            function_version="$LATEST",
            invoked_function_arn="",
            memory_limit_in_mb=0,
            get_remaining_time_in_millis=lambda: int((deadline - time.monotonic()) * 1000),
            request_id=call["id"],
            function=SimpleNamespace(name=call["name"], handler=path, timeout=call["timeout_ms"] // 1000),
        )
        try:
            wait(handler(record.json() if call["parse"] else record.value, context))
        except Exception as e:  # both platforms retry a failed invocation
            raise RetryError(f"{type(e).__name__}: {e}") from e
        return record


if __name__ == "__main__":
    if len(sys.argv) != 2 or "." not in sys.argv[1]:
        sys.exit("usage: python3 -m millrace.handler MODULE.FUNCTION")
    main(sys.argv[1])
