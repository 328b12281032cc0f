package sqlsink

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// topicSink writes the records of ordinary topics, whose partitions have no common order.
type topicSink struct {
	*session
	schema   *schema
	counts   *counters
	changes  *changeSet
	replacer *replacer
	names    *tableNamer
	offsets  *offsetTable
	writer   *writer
	marker   *marker
	parallel *parallel
	// limits has the offset of the first record of each partition that waits (wait.go).
	limits map[connectors.TopicPartition]int64
	// runs are the records of the batch that do the same, one after the other.
	runs []run
}

// put takes records, after the offsets have been settled.
func (t *topicSink) put(ctx context.Context, records []record.Record) error {
	t.changes.add(records)
	if err := t.needsStream(); err != nil && len(records) > 0 {
		t.reset()
		return err
	}
	if names := follow.TablesOf(records, t.tableOf); len(names) > 1 {
		if err := t.schema.expect(ctx, names); err != nil {
			t.reset()
			return err
		}
	}
	for i := range records {
		r := &records[i]
		tp, index := partitionOf(r), len(t.changes.batch)-len(records)+i
		if t.skips(r, tp) {
			continue
		}
		t.changes.did = deed{}
		if err := t.take(ctx, r, index); err != nil {
			t.reset()
			return tables.BlameRecord(i, r, err)
		}
		t.offsets.next[tp] = max(t.offsets.next[tp], r.Offset+1)
		if n := len(t.runs); t.changes.did.changes && (n == 0 || t.runs[n-1].deed != t.changes.did) {
			t.runs = append(t.runs, run{t.changes.did, index})
		}
	}
	if t.changes.stale { // earlier rows would be encoded for the old types
		if err := t.retake(ctx, 0, len(t.changes.batch)); err != nil {
			t.reset()
			return err
		}
	}
	return nil
}

// tableOf returns the likely table of a record, or "".
func (t *topicSink) tableOf(r *record.Record) string {
	c, _ := t.changes.readChange(r) // take reports the error
	if c == nil {
		return ""
	}
	name := t.names.name(c.Table, r.Topic)
	return cmp.Or(t.names.spellings[name], name)
}

func (t *topicSink) take(ctx context.Context, r *record.Record, index int) error {
	c, err := t.changes.events.Read(r)
	if err != nil {
		return err
	}
	if c, err = t.changes.keyer.event(r, c); c == nil || err != nil {
		return err
	}
	name, err := t.names.targetName(ctx, r, c.Table)
	if err != nil {
		return err
	}
	switch {
	case c.Op == record.OpTruncate:
		return t.truncated(ctx, r, c, name, index)
	case c.Op == record.OpDelete && !t.v.Bool(DeleteEnabled):
		return nil
	}
	if tables.IsTombstone(c) {
		own, err := t.schema.owns(ctx, name, c.Table)
		if err != nil || own == nil {
			return tables.OfTable(name, err) // a tombstone whose key is not the table's says nothing on its rows
		}
		gone := *c
		gone.Table = own
		c = &gone
	}
	if err := t.changes.needsKey(c); err != nil {
		return tables.NoKey(name, c.Table, err)
	}
	p, err := t.changes.pendingOf(ctx, name, c.Table)
	if err != nil {
		return err
	}
	t.changes.did.changes = true
	var fitted *sqldb.Shape
	if c.Op == record.OpDelete {
		fitted, err = p.t.Deletes(c.Table)
	} else {
		fitted, err = t.schema.fit(ctx, p.t, c.Table)
	}
	if err == nil && len(t.replacer.watches(fitted)) > 0 {
		c = new(*c)
		err = t.replacer.replaceValues(ctx, p.t, fitted, c)
	}
	if err != nil {
		return err
	}
	if c.Op == record.OpDelete {
		return t.changes.takeDelete(p, c, index)
	}
	if err := t.changes.takeRow(ctx, p, c, index); err != nil || len(t.marker.markings) == 0 {
		return err
	}
	return t.marker.mark(ctx, r, name, c, index)
}

// truncated: what was there before, and what came before in this batch, is gone.
func (t *topicSink) truncated(
	ctx context.Context, r *record.Record, c *record.ChangeEvent, name string, index int,
) error {
	if !t.v.Bool(TruncateEnabled) {
		return configdef.Errorf("table %s.%s was truncated at the source: set %s=true to truncate the target too, or "+
			"truncate it yourself and skip the record", c.Table.Database, c.Table.Name, configdef.Ref("truncate.enabled"))
	}
	if err := t.names.owners.CheckTruncation(name, r, c.Table); err != nil {
		return err
	}
	p := t.changes.pending[name]
	if p == nil {
		tgt := t.schema.tables[name]
		if tgt == nil {
			tgt = &sqldb.Table{Name: name}
			if err := t.schema.columns(ctx, tgt); err != nil {
				return tables.OfTable(name, err)
			}
			if len(tgt.Columns) == 0 {
				return nil // nothing was ever written
			}
			t.schema.tables[name] = tgt
		}
		p = &pending{t: tgt}
		t.changes.pending[name] = p
		t.changes.order = append(t.changes.order, name)
	}
	p.last, p.changes, p.emptied, p.deletes, p.index = map[string]int{}, nil, true, true, index
	p.previous = nil
	t.changes.did = deed{changes: true, from: p.t}
	return nil
}

// reset forgets what was put and not flushed: it comes again.
func (t *topicSink) reset() {
	t.changes.forget()
	clear(t.offsets.next)
	t.changes.batch, t.runs, t.counts.uncommitted = nil, t.runs[:0], replaced{}
}

// needsStream returns an error if the config has a setting that only works on stream topics.
func (t *topicSink) needsStream() error {
	var key string
	switch f := t.following; {
	case f.Shape != tables.Mirror:
		key = tables.TableShape
	case f.Shard != "":
		key = tables.ShardColumn
	case f.Keyless:
		key = tables.KeylessEnabled
	case f.Rename:
		key = tables.RenameEnabled
	case f.Retype:
		key = tables.RetypeEnabled
	default:
		return nil
	}
	return fmt.Errorf("%s needs a stream topic that begins with table events: set %s and %s=true in the source, "+
		"and read that topic from its start", key, connectors.StreamTopicKey, connectors.TableEventsKey)
}
