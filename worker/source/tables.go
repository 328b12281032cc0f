package source

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// addTableEvent adds the messages of an event. A sample row takes the way of real rows, so the event gets their topic
// and their columns.
func (l *loop) addTableEvent(ctx context.Context, b *bundle, r *record.Record, from *connectors.TableEvent) error {
	e := tableevent.Event{TableEvent: *from}
	e.Connector = l.Connector
	if e.Kind == connectors.StreamSynced {
		if l.stream == nil {
			return nil
		}
		return l.stream.addEvent(b, "", &e)
	}
	e.Name, e.Origin = nameOf(from.Table), r.Topic
	l.marker.markEvent(&e.TableEvent)
	var err error
	if e.Rename, err = renameOf(r); err != nil {
		return err
	}
	sample := tableevent.SampleRecord(r.Topic, from.Table)
	if enc, ok := l.enc.(*convert.Encoder); ok && enc.OmitsAdded() || l.Settings.Transform != nil {
		e.Added = convert.FillAdded(sample.Value.(*record.ChangeEvent))
	}
	keep := true
	if l.Settings.Transform != nil {
		sample.Headers = append(sample.Headers, commonOf(&sample)...)
		keep, err = l.Settings.Transform(&sample)
		e.Added = convert.RenameAdded(sample.Value, e.Added)
	}
	if keep && err == nil && e.Kind != connectors.TableDropped {
		e.Sample, err = l.encodeSample(&sample)
	} else if keep && err == nil && e.Truncates {
		// Copies need the drop even without a sample. Targets of events then report the truncation.
		e.Sample, err = l.encodeSample(&sample)
		if err != nil && !connectors.IsRetriable(err) {
			e.Sample, err = nil, nil
		}
	}
	if keep && err == nil && e.Kind == connectors.TableReloadEnded {
		l.SetFindings("table events " + e.Name)
	}
	switch {
	case connectors.IsRetriable(err):
		return err
	case err != nil:
		l.SetFindings("table events "+e.Name, connectors.Finding{
			Code:  connectors.CodeEventNotApplied,
			Table: e.Name,
			Message: fmt.Sprintf("Sinks do not get the event %s of table %s, because its sample row fails: %v",
				e.Kind, e.Name, err),
			Fix: "correct the converters and transforms", Action: connectors.ActionReload,
		})
		return nil
	case !keep:
		if f := e.Unapplied("a transform drops the table's events"); f != nil {
			l.SetFindings("table events "+e.Name, *f)
		}
		return nil
	case l.stream != nil:
		return l.stream.addEvent(b, sample.Topic, &e)
	case l.function != nil: // it may choose another topic, so broadcastMade copies the event afterwards
		headers, err := e.Encode()
		b.add(kafka.Message{Topic: sample.Topic, Headers: headers})
		return err
	}
	return l.broadcast(ctx, b, sample.Topic, &e)
}

// renameOf returns the rename that the record of a table's event announces, or nil.
func renameOf(r *record.Record) (*tableevent.Rename, error) {
	at := slices.IndexFunc(r.Headers, func(h record.Header) bool { return h.Key == tableevent.FormerHeader })
	if at < 0 {
		return nil, nil
	}
	rename := tableevent.Rename{ID: rand.Text()}
	err := json.Unmarshal(r.Headers[at].Value, &rename.Former)
	return &rename, err
}

func (l *loop) encodeSample(r *record.Record) (*tableevent.Sample, error) {
	var s tableevent.Sample
	key, ok, err := l.enc.Key(nil, r.Topic, r.Key)
	if err != nil {
		return nil, err
	} else if ok {
		s.Key = key
	}
	value, ok, err := l.enc.Value(nil, r.Topic, r.Value)
	if err != nil {
		return nil, err
	} else if ok {
		s.Value = value
	}
	headers, err := l.headersOf(r)
	for _, h := range headers {
		s.Headers = append(s.Headers, tableevent.SampleHeader(h))
	}
	return &s, err
}

func (l *loop) broadcast(ctx context.Context, b *bundle, topic string, e *tableevent.Event) error {
	copies, err := l.topics.Broadcast(ctx, topic, e)
	if err != nil {
		return err
	}
	for _, m := range copies {
		b.add(m)
		b.bytes += len(m.Headers[0].Value)
	}
	b.topics = append(b.topics, topic)
	l.Live.Moved() // a batch can have the events of many new topics
	return nil
}

// broadcastMade adds the event that the function has made of one for the given topic.
func (l *loop) broadcastMade(ctx context.Context, b *bundle, topic string, made *kafka.Message) error {
	e, err := tableevent.Decode(&kafka.Fetched{Headers: made.Headers})
	if err != nil {
		return err
	}
	return l.broadcast(ctx, b, cmp.Or(made.Topic, topic), e)
}
