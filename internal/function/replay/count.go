package replay

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// countChanges returns the number of rows and plain records in a range. A function's tables, condition
// and earlier steps may drop some of them.
func countChanges(ctx context.Context, k kafka.Config, from, end map[kafka.TopicPartition]int64) (n int64, _ error) {
	err := kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, end, func(m kafka.Fetched) error {
		if !tableevent.Is(&m) {
			n += int64(max(1, len(change.Split(m))))
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("cannot count the changes of the replay: %w", err)
	}
	return n, nil
}
