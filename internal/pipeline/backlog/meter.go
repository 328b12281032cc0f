package backlog

import "slices"

// samplesMax is the number of samples for a range that has none yet.
const samplesMax = 4

// spansMax bounds a meter's memory during a long outage.
const spansMax = 1024

// Meter estimates the bytes in a range of one topic from samples of its records. Kafka tells the
// size of a topic only to the cluster's administrators, and never that of a range. The zero Meter
// is empty.
type Meter struct {
	spans []span // ascending, without gaps
}

type span struct {
	Range
	bytesPerOffset float64
}

// Unmeasured forgets the records outside a range, and returns the parts of it that need a sample.
// The caller passes them to Add in this order.
func (m *Meter) Unmeasured(r Range) (parts []Range) {
	m.spans = slices.DeleteFunc(m.spans, func(s span) bool { return s.End <= r.First })
	if n := len(m.spans); n > 0 && (m.spans[0].First > r.First || m.spans[n-1].End > r.End) {
		m.spans = nil // a reader has gone back, or the topic is a new one
	}
	samples := int64(samplesMax)
	if n := len(m.spans); n > 0 {
		r.First, samples = m.spans[n-1].End, 1
	}
	for step := (r.End - r.First + samples - 1) / samples; r.First < r.End; r.First += step {
		parts = append(parts, Range{r.First, min(r.First+step, r.End)})
	}
	return parts
}

// Add notes that the first offsets of a part have some bytes.
func (m *Meter) Add(part Range, offsets, bytes int64) {
	m.spans = append(m.spans, span{part, float64(bytes) / float64(max(offsets, 1))})
	if len(m.spans) <= spansMax {
		return
	}
	var merged []span
	for pair := range slices.Chunk(m.spans, 2) {
		whole := Range{pair[0].First, pair[len(pair)-1].End}
		merged = append(merged, span{whole, bytesIn(pair, whole.First) / float64(whole.End-whole.First)})
	}
	m.spans = merged
}

// Bytes returns the size of the measured records from an offset on.
func (m *Meter) Bytes(from int64) int64 { return int64(bytesIn(m.spans, from)) }

func bytesIn(spans []span, from int64) (bytes float64) {
	for _, s := range spans {
		bytes += float64(max(0, s.End-max(s.First, from))) * s.bytesPerOffset
	}
	return bytes
}
