package tracing

import (
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
)

// The default sampling has limits per second, because any ratio floods a collector in a backlog.
const (
	// The traces that one source starts.
	sourceTracesPerSecond, sourceTracesBurst = 1, 10
	// The traces that all sources of a node start.
	nodeTracesPerSecond, nodeTracesBurst = 20, 100
	// The spans of a node's steps and targets. After an outage, they get many sampled changes at once.
	nodeChildrenPerSecond, nodeChildrenBurst = 200, 1000
)

// limitedSampler is the sampler of a node without OTEL_TRACES_SAMPLER.
type limitedSampler struct{ roots, children *rate.Limiter }

func newLimitedSampler() limitedSampler {
	return limitedSampler{
		roots:    rate.NewLimiter(nodeTracesPerSecond, nodeTracesBurst),
		children: rate.NewLimiter(nodeChildrenPerSecond, nodeChildrenBurst),
	}
}

// ShouldSample implements sdktrace.Sampler.
func (s limitedSampler) ShouldSample(p sdktrace.SamplingParameters) sdktrace.SamplingResult {
	parent, limit := trace.SpanContextFromContext(p.ParentContext), s.roots
	if parent.IsValid() {
		limit = s.children
	}
	if parent.IsValid() && !parent.IsSampled() || !limit.Allow() {
		return sdktrace.SamplingResult{Decision: sdktrace.Drop}
	}
	return sdktrace.SamplingResult{Decision: sdktrace.RecordAndSample}
}

// Description implements sdktrace.Sampler.
func (limitedSampler) Description() string { return "MillraceRateLimits" }
