"""Adds a span to the trace of each change or, with the argument "transactions", of each transaction."""

import sys

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import extract
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

from millrace import RowChange, Transaction, on_change, on_transaction

provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter()))
tracer = provider.get_tracer("test")


def handle_change(change: RowChange) -> RowChange:
    with tracer.start_as_current_span("python change", extract({"traceparent": change.traceparent})):
        return change


def handle_transaction(transaction: Transaction) -> None:
    tracer.start_span("python transaction", extract({"traceparent": transaction.traceparent})).end()


if sys.argv[1] == "transactions":
    on_transaction(name="traced")(handle_transaction)
else:
    on_change(name="traced")(handle_change)
