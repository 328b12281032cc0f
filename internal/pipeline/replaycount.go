package pipeline

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"

	rowchange "github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/rewind"
)

// replayCountTime limits the reading of a topic for the count, on which the replay does not depend.
const replayCountTime = 15 * time.Second

// count adds the changes of the target's tables and origins in a range of offsets.
func (pl *replayPlanner) count(ctx context.Context, log rewind.Log, from, to int64) {
	if from >= to || pl.isCountCut {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, replayCountTime)
	defer cancel()
	err := log.Read(ctx, from, to, func(m *kafka.Fetched) bool {
		if !tableevent.Is(m) && m.Value != nil && pl.gets(m) {
			pl.changes += int64(len(rowchange.Split(*m)))
		}
		return true
	})
	pl.isCountCut = err != nil
}

// describeCount words the result of count for a target.
func (pl *replayPlanner) describeCount(t target) string {
	changes := english.Plural(int(pl.changes), "change", "")
	if pl.isCountCut {
		changes = "at least " + changes
	}
	if t.When != "" || len(t.Steps) > 0 {
		return fmt.Sprintf("%s, before its condition and steps", changes)
	}
	return changes
}
