package replay

import (
	"context"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/millrace/millrace/connectors/transform/mapping"
	rowchange "github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/condition"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	"github.com/millrace/millrace/internal/pipeline/stored"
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
			pl.changes += pl.counter.count(ctx, m)
		}
		return true
	})
	pl.isCountCut = err != nil
}

// describeCount words the result of count for a target.
func (pl *replayPlanner) describeCount(t definition.Target) string {
	changes := english.Plural(int(pl.changes), "change", "")
	if pl.isCountCut {
		changes = "at least " + changes
	}
	switch {
	case len(t.Steps) > 0:
		return changes + ", before its condition and steps"
	case t.When != "" && !pl.counter.isExact:
		return changes + ", before its condition"
	}
	return changes
}

// changeCounter counts the changes of messages, after a target's condition if it can evaluate that.
type changeCounter struct {
	// when is nil if all rows count.
	when  *mapping.When
	codec *rowchange.Codec
	// isExact is true while the condition has decided about each counted change.
	isExact bool
}

func newChangeCounter(p *stored.Pipeline, t definition.Target) changeCounter {
	sink := p.End(t.Name)
	if t.When == "" || p.Senders(sink)[0].Name != sink.Name { // a step connector has already applied it
		return changeCounter{isExact: true}
	}
	if len(t.Steps) > 0 || len(revision.ConverterKeys(sink.Config)) > 0 { // the condition may see other values
		return changeCounter{}
	}
	when, whenErr := mapping.CompileWhen(t.When)
	codec, codecErr := rowchange.NewCodec(convert.Config{})
	if whenErr != nil || codecErr != nil {
		return changeCounter{}
	}
	return changeCounter{when: when, codec: codec, isExact: true}
}

// count returns the selected changes of a message. If the condition fails, all of them count.
func (c *changeCounter) count(ctx context.Context, m *kafka.Fetched) int64 {
	if c.when != nil {
		if n, err := c.countSelected(ctx, tableevent.Unwrap(*m)); err == nil {
			return n
		}
		c.isExact = false
	}
	return int64(len(rowchange.Split(*m)))
}

func (c *changeCounter) countSelected(ctx context.Context, m kafka.Fetched) (n int64, _ error) {
	defer c.codec.Recycle()
	decoded, err := c.codec.Decode(&m)
	if err != nil {
		return 0, err
	}
	for i := range decoded.Changes {
		isSelected, err := condition.Selects(ctx, c.when, &decoded.Changes[i])
		if err != nil {
			return 0, err
		}
		if isSelected {
			n++
		}
	}
	return n, nil
}
