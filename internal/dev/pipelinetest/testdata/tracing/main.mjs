// Adds a span to the trace of each change or, with the argument "transactions", of each transaction.
import { context, propagation } from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";

const [sdk, kind] = process.argv.slice(2);
const { onChange, onTransaction, serve } = await import(sdk);

propagation.setGlobalPropagator(new W3CTraceContextPropagator());
const processor = new SimpleSpanProcessor({ exporter: new OTLPTraceExporter() });
const provider = new TracerProvider({ spanProcessors: [processor] });
const tracer = provider.getTracer("test");

const handler = (name) => (input) => {
  tracer.startSpan(name, {}, propagation.extract(context.active(), input)).end();
  return input;
};

await serve(
  kind === "transactions"
    ? onTransaction({ name: "traced", version: "1", handle: handler("typescript transaction") })
    : onChange({ name: "traced", version: "1", handle: handler("typescript change") }),
);
