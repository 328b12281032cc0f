package source

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// Grouper is an Encoder that may write several records as one message.
type Grouper interface {
	// Groups reports whether it does.
	Groups() bool
	// Together says how many of the records, from the first on, make one message: 1 or more. Only change events are more than one.
	Together(records []record.Record) int
	// Values appends the value of such a message.
	Values(dst []byte, records []record.Record) ([]byte, error)
}

func grouper(e Encoder) Grouper {
	if g, ok := e.(Grouper); ok && g.Groups() {
		return g
	}
	return nil
}

// needsKey reports whether a change that could share a message needs its own, with a key for a step.
func (l *loop) needsKey(r *record.Record) bool {
	if !l.keysChanges || l.group == nil || !l.stream.takes() {
		return false
	}
	c, _ := r.Value.(*record.ChangeEvent)
	return c != nil && (l.keysLoads || !c.Source.Snapshot)
}

// addGroups is add for records some of which share a message.
func (l *loop) addGroups(ctx context.Context, b *bundle, records []record.Record) error {
	for len(records) > 0 {
		n := 1
		if !l.needsKey(&records[0]) {
			n = l.group.Together(records)
		}
		before := len(b.msgs)
		var err error
		if n == 1 {
			err = l.add(ctx, b, &records[0])
		} else {
			err = l.addGroup(ctx, b, records[:n])
		}
		if err != nil {
			return err
		}
		for i := before; i < len(b.msgs); i++ {
			if m := &b.msgs[i]; m.Key == nil && m.Partition == record.AnyPartition {
				m.Partition = 0 // I4: without a key, only one partition keeps the order
			}
		}
		records = records[n:]
	}
	return nil
}

// addGroup converts the rows of one event into a bundle's next message.
func (l *loop) addGroup(ctx context.Context, b *bundle, records []record.Record) error {
	r := &records[0]
	m := kafka.Message{Topic: r.Topic, Partition: r.Partition, TimestampMS: kafka.Recent(r.TimestampMS)}
	var err error
	if m.Draft = l.draft(records); m.Draft == nil {
		m.Value, _, err = l.write(b, func(dst []byte) ([]byte, bool, error) {
			out, err := l.group.Values(dst, records)
			return out, true, err
		})
	}
	c := r.Value.(*record.ChangeEvent)
	if err == nil {
		m.Headers, err = l.common(r.Topic, commonOf(r))
	}
	if err == nil {
		if err := l.route(ctx, &m); err != nil {
			return err
		}
		l.sample(b, &m, r)
		err = l.topics.Fits(ctx, &m, l.Settings.Compression)
	}
	if err != nil { // a row of them is to blame: alone, each is taken or refused
		for i := range records {
			if err := l.add(ctx, b, &records[i]); err != nil {
				return err
			}
		}
		return nil
	}
	b.newest = max(b.newest, c.Source.TimeMS)
	l.notePosition(b, c, len(records))
	if n := len(b.topics); n == 0 || b.topics[n-1] != m.Topic {
		b.topics = append(b.topics, m.Topic)
	}
	b.add(m)
	return nil
}
