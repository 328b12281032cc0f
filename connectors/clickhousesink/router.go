package clickhousesink

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// recordRouter reads a record's change, and names the table that gets it.
type recordRouter struct {
	cfg *taskConfig

	events  tables.Reader
	keys    tables.Keys
	byTopic map[string]string
	namer   tables.Namer
	owners  *tables.Owners
}

// targetName returns the table for the rows of a record, unless it belongs to another topic.
func (rr *recordRouter) targetName(ctx context.Context, r *record.Record, src *record.Table) (string, error) {
	if name, ok := rr.byTopic[r.Topic]; ok {
		return name, nil
	}
	name := rr.namer.Name(src, r.Topic)
	return name, rr.owners.Claim(ctx, name, r, src)
}

// locateSample returns the table and the change of a table event's sample.
func (rr *recordRouter) locateSample(ctx context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	c, err := follow.ReadSample(&rr.events, sample)
	if err != nil {
		return "", nil, err
	}
	if !rr.cfg.mode.insert {
		if c = rr.keys.Event(sample, c); !c.Table.HasKey() {
			return "", nil, follow.ErrNoKey
		}
	}
	name, err := rr.targetName(ctx, sample, c.Table)
	return name, c, err
}

// plannedName is targetName for a plan, which claims no table.
func (rr *recordRouter) plannedName(topic string, src *record.Table) string {
	return cmp.Or(rr.byTopic[topic], rr.namer.Name(src, topic))
}
