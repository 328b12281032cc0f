package pipe

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/worker/deadletter"
)

// sampler is a Function that may get the invented sample rows of table events, because it causes no side effects for
// them. They have the header tableevent.SampleMark.
type sampler interface {
	TakesSamples() bool
}

// TakesDrafts reports whether a function can read messages whose values are not encoded yet.
func TakesDrafts(f Function) bool {
	d, ok := f.(interface{ TakesDrafts() bool })
	return ok && d.TakesDrafts()
}

// ApplyToRows runs messages through a function, which sees only rows in their tables' own topics. The outcome of a
// table event or a commit mark is always one such message, unless a target of events makes a
// message of a truncation. The outcomes of a stream's messages stay in the stream.
func ApplyToRows(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	if !TakesDrafts(f) && slices.ContainsFunc(in, func(m kafka.Fetched) bool { return m.Draft != nil }) {
		in = slices.Clone(in) // the task may be reading the messages too
		kafka.EncodeAll(in)
	}
	if !slices.ContainsFunc(in, func(m kafka.Fetched) bool {
		return tableevent.Is(&m) || tableevent.Has(m.Headers, tableevent.StreamHeader)
	}) {
		return f.Apply(ctx, in)
	}
	s, samples := f.(sampler)
	rows, origins, events := rowsOf(in, samples && s.TakesSamples())
	var out []Outcome
	if len(rows) > 0 {
		var err error
		out, err = f.Apply(ctx, rows)
		if err != nil || len(out) != len(rows) {
			return nil, err
		}
	}
	if got := out; len(rows) < len(in) {
		out = make([]Outcome, len(in))
		for n, i := range origins {
			out[i] = got[n]
		}
	}
	for i := range in {
		if tableevent.Is(&in[i]) {
			var err error
			if out[i], err = eventOutcome(&in[i], events[i], &out[i]); err != nil {
				return nil, err
			}
			out[i].Bypassed = true
		}
		relabel(&in[i], out[i].Records)
	}
	return out, nil
}

// rowsOf returns what the function gets, the index of the message of each, and the events that have a sample.
func rowsOf(in []kafka.Fetched, samples bool) (rows []kafka.Fetched, origins []int, events map[int]*tableevent.Event) {
	rows, origins, events = make([]kafka.Fetched, 0, len(in)), make([]int, 0, len(in)), map[int]*tableevent.Event{}
	for i := range in {
		m := tableevent.Unwrap(in[i])
		if tableevent.IsCommit(&m) {
			continue
		}
		if m.Unwrapped && m.Offset >= 0 { // the offsets of a pipeline's next stream begin at 0 again
			m.LogPosition = uint64(crc32.ChecksumIEEE([]byte(in[i].Topic)))
		}
		if tableevent.Is(&m) {
			e, err := tableevent.Decode(&m)
			if err != nil || e.Sample == nil { // the sink reports a damaged event
				continue
			}
			if events[i] = e; !samples {
				continue
			}
			m = e.Sample.Row(m)
			m.Headers = append(m.Headers, kafka.Header{Key: tableevent.SampleMark, Value: []byte(sampleMarkOf(e))})
		}
		rows, origins = append(rows, m), append(origins, i)
	}
	return rows, origins, events
}

// sampleMarkOf returns the value of tableevent.SampleMark. The log has all rows of a new table.
func sampleMarkOf(e *tableevent.Event) string {
	isNew := e.New && e.Kind == connectors.TableDescribed && e.Reload == ""
	switch {
	case e.RemovesRows():
		return tableevent.SampleOfTruncation
	case e.Kind != connectors.TableReloadEnded && !e.EndsHiddenReload && !isNew:
		return "true"
	case e.For == "":
		return tableevent.SampleOfLoad
	}
	return tableevent.SampleOfNarrowLoad
}

// eventOutcome returns the event e of message m with the function's version of its sample. Without one, the event
// still passes: a filter on values must not swallow a reload.
func eventOutcome(m *kafka.Fetched, e *tableevent.Event, sample *Outcome) (Outcome, error) {
	if e == nil || sample.Action == Keep {
		return Outcome{Action: Keep}, nil
	}
	if sample.IsTruncation() {
		made := kafka.Message{Value: sample.Records[0].Value, Headers: e.TruncationHeaders(tableevent.Unwrap(*m).Topic)}
		return Outcome{Action: Replace, Records: []kafka.Message{made}}, nil
	}
	out := kafka.Message{Key: m.Key}
	at := slices.IndexFunc(sample.Records, func(x kafka.Message) bool { return x.Value != nil && x.Topic == "" })
	if at < 0 {
		at = slices.IndexFunc(sample.Records, func(x kafka.Message) bool { return x.Value != nil })
	}
	if sample.Action == Replace && at >= 0 {
		row := &sample.Records[at]
		out.Topic, e.Sample = row.Topic, &tableevent.Sample{Key: row.Key, Value: row.Value}
		for _, h := range tableevent.Without(row.Headers, tableevent.SampleMark) {
			e.Sample.Headers = append(e.Sample.Headers, tableevent.SampleHeader(h))
		}
	} else {
		e.Approximate = true
	}
	var err error
	out.Headers, err = e.Encode()
	return Outcome{Action: Replace, Records: []kafka.Message{out}}, err
}

// IsTruncation reports whether the outcome is the message of a truncation.
func (o *Outcome) IsTruncation() bool {
	return len(o.Records) == 1 && tableevent.IsTruncation(o.Records[0].Headers)
}

// originHeaders say where a change comes from, and so whether a commit mark follows. A function cannot
// remove them.
var originHeaders = []string{
	tableevent.SnapshotHeader, tableevent.ReloadHeader, tableevent.OriginHeader, tableevent.TransactionHeader,
	tableevent.ContextHeader, connectors.ForHeader, deadletter.ReplayedHeader, guard.MarkHeader,
	connectors.EventsOnlyHeader,
}

// relabel puts the messages that a function has made of a stream's message back into the stream. A topic that the
// function has named becomes the table's topic.
func relabel(from *kafka.Fetched, made []kafka.Message) {
	raw, ok := tableevent.RawLabel(from.Headers)
	if !ok {
		return
	}
	for i := range made {
		x, label := &made[i], kafka.Header{Key: tableevent.StreamHeader, Value: raw}
		if x.Topic == "" && isUnwrapped(x.Headers, from.Headers) {
			x.Headers = from.Headers
			continue
		}
		if x.Topic != "" {
			label = tableevent.Label{Topic: x.Topic, Table: tableevent.ParseLabel(raw).Table}.Header()
		}
		headers := tableevent.Without(x.Headers, tableevent.StreamHeader)
		for _, h := range from.Headers {
			if slices.Contains(originHeaders, h.Key) && !tableevent.Has(headers, h.Key) {
				headers = append(headers, h)
			}
		}
		x.Topic, x.Headers = "", append(headers, label)
	}
}

// isUnwrapped reports whether headers are still a message's own, without the label at their end.
func isUnwrapped(headers, own []kafka.Header) bool {
	n := len(headers)
	return n > 0 && len(own) == n+1 && &headers[0] == &own[0] && own[n].Key == tableevent.StreamHeader
}

// checkStream refuses a transform connector that would break the order of a stream. It runs once.
func (l *loop) checkStream(ctx context.Context, m *kafka.Fetched) error {
	if l.streaming || !tableevent.Has(m.Headers, tableevent.StreamHeader) {
		return nil
	}
	if len(l.at) > 1 || len(l.Settings.Topics) > 1 || l.Settings.TopicsRegex != nil && l.Tasks > 1 {
		return fmt.Errorf("stream topic %s must be the only input, with one partition, or its transactions would mix "+
			"with other records: use one transform connector for each stream", m.Topic)
	}
	err := l.topics.EnsureStream(ctx, l.opts.Output)
	l.streaming = err == nil
	return err
}

// addPlainEvent adds an event of a table's own topic to each partition of the output. That keeps its place among the
// rows only if the input has one partition. Otherwise the task drops the event, and reports a reload that copies need.
// The finding lasts until the table's next reload, or until the task restarts.
func (l *loop) addPlainEvent(ctx context.Context, r *result, m *kafka.Fetched, o *Outcome) error {
	made := Made(m, o)[0]
	e, err := tableevent.Decode(&kafka.Fetched{Headers: made.Headers})
	if err != nil {
		return err
	}
	if topic := cmp.Or(made.Topic, l.opts.Output); e.Partitions == 1 && l.crew.routes[topic] {
		copies, err := l.topics.Broadcast(ctx, topic, e)
		r.msgs = append(r.msgs, copies...)
		return err
	}
	if e.Kind == connectors.TableReloadEnded {
		var found []connectors.Finding
		if f := e.Unapplied("table events pass a transform connector only from a topic with one partition"); f != nil {
			found = append(found, *f)
		}
		l.SetFindings("table events "+e.Origin+" "+e.Name, found...)
	}
	return nil
}

// countHandled returns the number of outcomes that come from the user's code.
func countHandled(out []Outcome) (n int) {
	for i := range out {
		if !out[i].Bypassed {
			n++
		}
	}
	return n
}
