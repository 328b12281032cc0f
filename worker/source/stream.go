package source

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// stream sends the records of all tables to one topic. It belongs to the poller's goroutine.
type stream struct {
	topic string
	// prefix and heartbeats begin the source's topic names.
	prefix, heartbeats string
	// open is true if a change may have no commit mark after it. An earlier task 0 may have left such changes.
	open bool

	// table and origin describe the records that are being converted. table is empty if they keep their own topic.
	table  string
	origin origin
	// labelled and headers cache the headers of the last message; nil: there is none.
	labelled string
	headers  []kafka.Header
}

// openStream returns nil if the task has no stream topic.
func openStream(ctx context.Context, d runner.Deps, topics *runner.Topics) (*stream, error) {
	if d.Settings.Stream == "" {
		return nil, nil
	}
	if d.Tasks > 1 && !d.Settings.Helpers {
		return nil, fmt.Errorf("%s keeps the order of only one task: set tasks.max=1", connectors.StreamTopicKey)
	}
	ensure := topics.EnsureStream
	if d.Pipeline != "" {
		ensure = topics.EnsureTrimmed
	}
	return &stream{
		topic: d.Settings.Stream, open: d.Task == 0, prefix: d.Config["topic.prefix"],
		heartbeats: cmp.Or(d.Config["topic.heartbeat.prefix"], "__debezium-heartbeat"),
	}, ensure(ctx, d.Settings.Stream)
}

// convertStream converts records in runs of one table. It notes the table first, because transforms can hide it.
func (l *loop) convertStream(ctx context.Context, b *bundle, records []record.Record) error {
	s := l.stream
	for len(records) > 0 {
		if o, ok := records[0].Value.(*contract.Omission); ok {
			l.addOmission(b, o)
			records = records[1:]
			continue
		}
		s.table, s.origin = s.tableOf(&records[0])
		n := 1
		for n < len(records) && s.sameRun(&records[0], &records[n]) {
			n++
		}
		s.headers = nil
		if err := l.convertRun(ctx, b, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	return nil
}

// addOmission adds a source's omission, if a target of whole transactions needs it.
func (l *loop) addOmission(b *bundle, o *contract.Omission) {
	if tables := l.Settings.WholeTables; tables != nil && (o.Table == "" || tables.MatchString(o.Table)) {
		b.add(tableevent.Omission(*o).Message(l.stream.topic))
		l.stream.open = true
	}
}

func (s *stream) sameRun(a, b *record.Record) bool {
	x, _ := a.Value.(*record.ChangeEvent)
	y, _ := b.Value.(*record.ChangeEvent)
	return x != nil && y != nil && x.Table == y.Table && x.Op == y.Op && originOf(y) == s.origin
}

func nameOf(t *record.Table) string { return t.Database + "." + t.Name }

// tableOf returns a record's table, or "" for statements, heartbeats and other records about the source itself.
func (s *stream) tableOf(r *record.Record) (table string, o origin) {
	switch v := r.Value.(type) {
	case *connectors.TableEvent:
		return "", o // it has its own label
	case *record.ChangeEvent:
		if v.Op == record.OpDDL || v.Op == record.OpStatement {
			return "", o
		}
		return nameOf(v.Table), originOf(v)
	}
	if key, ok := r.Key.(*record.KeyRow); ok && key != nil {
		return nameOf(key.Table), o
	}
	table, prefixed := strings.CutPrefix(r.Topic, s.prefix+".")
	if r.Topic == s.prefix || prefixed && !strings.Contains(table, ".") || strings.HasPrefix(r.Topic, s.heartbeats) {
		return "", o
	}
	o.snapshot = slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == SnapshotHeader })
	return table, o
}

// takes reports whether the current records go to the stream topic. s may be nil.
func (s *stream) takes() bool { return s != nil && s.table != "" }

// route moves a message of the current records to the stream topic, or else creates its own topic.
func (l *loop) route(ctx context.Context, m *kafka.Message) error {
	s := l.stream
	if !s.takes() {
		return l.topics.Ensure(ctx, m.Topic)
	}
	if s.headers == nil || s.labelled != m.Topic {
		label := tableevent.Label{Topic: m.Topic, Table: s.table}
		s.labelled, s.headers = m.Topic, s.origin.headers(label, l.marker.headerOf(s.table, &s.origin))
	}
	own := tableevent.Without(m.Headers, SnapshotHeader)
	m.Topic, m.Partition, m.Headers = s.topic, 0, s.headers
	if tableevent.Has(own, guard.MarkHeader) { // only the source knows its repairs
		m.Headers = tableevent.Without(m.Headers, guard.MarkHeader)
	}
	if len(own) > 0 {
		m.Headers = slices.Concat(own, m.Headers)
	}
	s.open = s.open || !s.origin.snapshot
	return nil
}

// addEvent adds a table event whose table has the given topic.
func (s *stream) addEvent(b *bundle, topic string, e *tableevent.Event) error {
	e.Partitions, s.open = 1, s.open || e.RemovesRows()
	headers, err := e.Encode()
	if err != nil {
		return err
	}
	b.bytes += len(headers[0].Value)
	b.add(kafka.Message{Topic: s.topic, Headers: append(headers, tableevent.Label{Topic: topic, Table: e.Name}.Header())})
	b.topics = append(b.topics, s.topic)
	return nil
}

// isNews reports whether a record shows that the source has changed. The answer to a sync signal does not.
func isNews(r record.Record) bool {
	e, isEvent := r.Value.(*connectors.TableEvent)
	return !isEvent || e.Kind != connectors.StreamSynced
}

// markCommit ends a bundle with a commit mark if the bundle ends between two transactions. s may be nil.
func (s *stream) markCommit(ctx context.Context, b *bundle, parking *pipe.Parking) error {
	if s == nil || !s.open || b.within {
		return nil
	}
	s.open = false
	marks, err := parking.CommitMarks(ctx, s.topic)
	b.msgs, b.marks = append(b.msgs, marks...), b.marks+len(marks)
	return err
}
