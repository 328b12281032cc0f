package sink

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

const countPartitionsTime = 15 * time.Second

// countPartitions is rowDecoder.partitionsOf. The decoder runs beside the loop, without its
// context.
func (l *loop) countPartitions(topic string) (int32, error) {
	ctx, cancel := context.WithTimeout(context.Background(), countPartitionsTime)
	defer cancel()
	return l.admin.Partitions(ctx, topic)
}

// checkTruncationOrder refuses a truncation that a sink of tables gets from a topic with several
// partitions. The sink may have written later rows from the other partitions already, and would
// remove them. records are those of the message.
func (d *rowDecoder) checkTruncationOrder(m *kafka.Fetched, records []record.Record) error {
	if !d.follows || d.partitionsOf == nil || d.Pipeline != "" {
		return nil
	}
	for i := range records {
		c, isChange := records[i].Value.(*record.ChangeEvent)
		if !isChange || c.Op != record.OpTruncate {
			continue
		}
		count, err := d.partitionsOf(m.Topic)
		if err != nil {
			return connectors.Retriable(fmt.Errorf("cannot count the partitions of topic %s: %w", m.Topic, err))
		}
		if count > 1 {
			return fmt.Errorf("table %s.%s was truncated at the source, but the %d partitions of topic %s do not "+
				"say which rows came later: skip the record and run millrace verify table --repair. With %s=true in "+
				"the source, the sink follows such truncations", c.Table.Database, c.Table.Name, count, m.Topic,
				connectors.TableEventsKey)
		}
	}
	return nil
}
