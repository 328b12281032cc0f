package source

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
)

// convertWatched converts a batch whose task wants to know where each record was written, and tells it after the
// commit.
func (l *loop) convertWatched(ctx context.Context, b *bundle, batch *connectors.Batch) error {
	records := batch.Records
	places := make([]kafka.Written, len(records))
	owner := make([]int, len(records)) // the index in places for each record; rows of one message share it
	for at := 0; at < len(records); {
		n, before := 1, len(b.msgs)
		if l.group != nil && l.Settings.Transform == nil {
			n = l.group.Together(records[at:])
		}
		if err := l.convertAll(ctx, b, records[at:at+n]); err != nil {
			return err
		}
		made := b.msgs[before:]
		for i := range n {
			nth := min(i, max(len(made)-1, 0))
			owner[at+i] = at + nth
			if nth < len(made) && made[nth].Topic != l.Settings.Dead.Topic {
				made[nth].Written = &places[at+nth]
			}
		}
		at += n
	}
	written, durable := batch.Written, batch.Durable
	b.done = func() {
		out := make([]connectors.Written, len(owner))
		for i, at := range owner {
			p := &places[at]
			out[i] = connectors.Written{
				TopicPartition: connectors.TopicPartition(p.TopicPartition), Offset: p.Offset, TimestampMS: p.TimestampMS,
			}
		}
		written(out)
		if durable != nil {
			durable()
		}
	}
	return nil
}
