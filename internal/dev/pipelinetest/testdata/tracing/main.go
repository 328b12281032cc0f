// This function adds a span to the trace of each change or, with the argument "transactions", of each transaction.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	millrace "github.com/millrace/millrace/sdk/go"
)

func main() {
	if os.Getenv("OTEL_EXPORTER_OTLP_HEADERS") != "" {
		log.Fatal("the function has the node's secret")
	}
	exporter, err := otlptracehttp.New(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("test")
	work := func(ctx context.Context, name, traceparent string) {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": traceparent})
		_, span := tracer.Start(ctx, name)
		span.End()
	}
	f := millrace.Function{Name: "traced", Version: "1"}
	if os.Args[1] == "transactions" {
		f.OnTransaction = func(ctx context.Context, t millrace.Transaction) error {
			work(ctx, "go transaction", t.Traceparent)
			return nil
		}
	} else {
		f.OnChange = func(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
			work(ctx, "go change", c.Traceparent)
			if _, err := os.Stat(os.Args[1]); err == nil {
				return nil, millrace.Retry(errors.New("no service for " + c.Row["email"].(string)))
			}
			return []millrace.RowChange{c}, nil
		}
	}
	millrace.Serve(f)
}
