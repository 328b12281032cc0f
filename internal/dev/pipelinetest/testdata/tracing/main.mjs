// Adds a span to the trace of each change or, with the argument "transactions", of each transaction.
import { context, propagation } from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { BasicTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-base";

const [sdk, kind] = process.argv.slice(2);
const { onChange, onTransaction, serve } = await import(sdk);

propagation.setGlobalPropagator(new W3CTraceContextPropagator());
const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(new OTLPTraceExporter())] });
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
