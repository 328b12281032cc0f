package derive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/lockstep"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// batchRows and batchBytes bound the rows that pass a step together.
const batchRows, batchBytes = 1000, 4 << 20

// item is a row on its way through the steps.
type item struct {
	api.NodeMessage
	// origin is the message of the source's row, and number counts these from 1. A sum has neither.
	origin *api.NodeMessage
	number int
	// isDelete means that the origin is a delete of that row.
	isDelete bool
	// basis is as in verify.DerivedRow.
	basis uint64
	// failed is the step that has failed on the row. Later steps leave the item alone.
	failed *step
	reason string
}

// emit takes a batch of items.
type emit func([]item) error

// selection limits a read. The zero value selects all rows.
type selection struct {
	where string
	keys  contract.Keys
	limit int
}

// pass is one evaluation. It reads each large part of a join once.
type pass struct {
	*Route
	encoder *convert.Encoder
	codec   *change.Codec
	// partial means that a join takes only the first rows of a large part. cut says that it has.
	partial, cut bool
	stores       map[*part]*keyed.Store
	// withDeletes has each batch of the source's rows followed by their deletes.
	withDeletes bool
	// groups means that an item has several rows.
	groups bool
	// replacesZeroDates is as in verify.Format.
	replacesZeroDates bool
	// read counts the rows from the source.
	read int
	// doubt says why the results may lack rows, or have wrong values.
	doubt string
}

// newPass returns a pass, which the caller closes.
func (r *Route) newPass(partial bool) (p *pass, err error) {
	p = &pass{Route: r, partial: partial, stores: map[*part]*keyed.Store{}}
	p.replacesZeroDates = r.source.ReplacesZeroDates()
	formats := convert.Config{Key: convert.JSON, Value: convert.CanalJSON, Rules: true}
	p.encoder, err = convert.NewEncoder(formats)
	if err != nil {
		return nil, err
	}
	p.codec, err = change.NewCodec(convert.Config{})
	return p, err
}

func (p *pass) close() {
	for _, s := range p.stores {
		s.Close()
	}
}

func (e *Engine) openRows(ctx context.Context, source *pairing.End) (contract.RowReader, error) {
	if e.OpenRows != nil {
		return e.OpenRows(ctx, source)
	}
	return source.OpenRows(ctx)
}

func (r *Route) closeReader() {
	if r.reader != nil {
		r.reader.Close()
		r.reader = nil
	}
}

// run passes the results of a table's rows after the steps before an index. cut means that it has
// stopped at the selection's limit.
func (p *pass) run(ctx context.Context, t *table, until int, sel selection, out emit) (cut bool, err error) {
	for _, s := range slices.Backward(p.stepsOf(t, until)) {
		next := out
		out = func(batch []item) error { return p.apply(ctx, s, batch, next) }
	}
	if t.sum == nil {
		return p.readSource(ctx, t, sel, out)
	}
	err = p.sum(t, out, func(add emit) (err error) {
		cut, err = p.run(ctx, t.sum.input, t.sum.index, sel, add)
		return err
	})
	return cut, err
}

var errLimit = errors.New("the read has reached its limit")

func (p *pass) readSource(ctx context.Context, t *table, sel selection, out emit) (cut bool, err error) {
	if p.reader == nil {
		reader, err := p.engine.openRows(ctx, p.source)
		if err != nil {
			return false, err
		}
		p.reader = reader
	}
	rows := min(batchRows, cmp.Or(sel.limit, batchRows), cmp.Or(p.engine.RowsPerSecond, batchRows))
	from := contract.Selection{Schema: t.Table.Database, Table: t.Table.Name, Where: sel.where, BatchRows: rows}
	from.Keys, from.Enough = sel.keys, sel.limit
	number, hasKey := 0, len(p.keyOf(t.Table)) > 0
	read := func(ctx context.Context, each func([]record.Record) error) error {
		return p.reader.ReadRows(ctx, from, each)
	}
	err = lockstep.Stream(ctx, p.engine.Share, fmt.Sprint("records ", from), read, func(records []record.Record) error {
		if p.replacesZeroDates {
			records = withoutZeroDates(records)
		}
		p.read += len(records)
		p.engine.charge(len(records))
		err := p.passRecords(t, records, number, out)
		switch number += len(records); {
		case err != nil:
			return err
		case sel.limit > 0 && number >= sel.limit:
			return errLimit
		case hasKey: // otherwise a statement is open, which blocks the table's DDL
			return p.engine.rest(ctx)
		}
		return nil
	})
	if cut = errors.Is(err, errLimit); err != nil && !cut {
		return false, err
	}
	return cut, p.engine.rest(ctx)
}

// passRecords passes a batch of the source's rows on. before counts the earlier ones.
func (p *pass) passRecords(t *table, records []record.Record, before int, out emit) (err error) {
	if p.groups {
		if err := p.passGroups(t, records, out); !errors.Is(err, errGroupFailed) {
			return err
		}
		p.groups = false
	}
	batch := make([]item, len(records))
	for i := range records {
		m, err := p.encode(t.Topic, &records[i])
		if err != nil {
			return err
		}
		batch[i] = item{NodeMessage: m, origin: &m, number: before + i + 1}
	}
	if p.withDeletes {
		if batch, err = p.appendDeletes(batch, records); err != nil {
			return err
		}
	}
	return out(batch)
}

// charge counts rows against RowsPerSecond. Earlier idle time permits no burst.
func (e *Engine) charge(rows int) {
	if e.Pace != nil {
		e.unpaced += rows
		return
	}
	if e.RowsPerSecond <= 0 {
		return
	}
	if now := time.Now(); e.paced.Before(now) {
		e.paced = now
	}
	e.paced = e.paced.Add(time.Duration(rows) * time.Second / time.Duration(e.RowsPerSecond))
}

func (e *Engine) rest(ctx context.Context) error {
	if rows := e.unpaced; e.Pace != nil && rows > 0 {
		e.unpaced = 0
		return e.Pace(ctx, rows)
	}
	return backoff.Sleep(ctx, time.Until(e.paced))
}

var loadHeaders = []api.NodeHeader{{Key: tableevent.SnapshotHeader, Value: []byte("true")}}

// encode returns a record as the source's first load writes it.
func (p *pass) encode(topic string, r *record.Record) (m api.NodeMessage, err error) {
	m = api.NodeMessage{Topic: topic, Offset: -1, TimestampMS: r.TimestampMS, Headers: loadHeaders}
	if m.Key, _, err = p.encoder.Key(nil, topic, r.Key); err == nil {
		m.Value, _, err = p.encoder.Value(nil, topic, r.Value)
	}
	return m, err
}

// decode returns the row that a message leaves in a copy, or nil.
func (p *pass) decode(m *api.NodeMessage) (*change.Change, error) {
	decoded, err := p.codec.Decode(&kafka.Fetched{Topic: m.Topic, Key: m.Key, Value: m.Value})
	if n := len(decoded.Changes); err == nil && n > 0 && decoded.Changes[n-1].Op != change.Delete {
		return &decoded.Changes[n-1], nil
	}
	return nil, err
}

// rowOf is decode for the input of a join or sum. It returns nil for a failed item.
func (p *pass) rowOf(it *item) (*change.Change, error) {
	if it.failed != nil {
		p.doubt = it.failed.Label + " fails for some rows"
		return nil, nil
	}
	return p.decode(&it.NodeMessage)
}

// withRow returns an item with the row of a join or sum.
func (p *pass) withRow(s *step, it item, t *record.Table, row change.Row) (item, error) {
	c := change.Change{Op: change.Insert, Table: t, Key: change.KeyOf(t), Row: row}
	m, err := p.codec.Encode(nil, &c, c.Unchanged(), s.Label) // the codec keeps the columns of each subject apart
	it.Key, it.Value = m.Key, m.Value
	return it, err
}

// apply runs a batch through a join, a mapping or a function.
func (p *pass) apply(ctx context.Context, s *step, batch []item, out emit) error {
	if s.parts != nil {
		return p.join(ctx, s, batch, out)
	}
	if p.prepare(ctx, s); s.skipped != nil {
		return out(batch)
	}
	in := make([]api.NodeMessage, 0, len(batch))
	for i := range batch {
		if batch[i].failed == nil {
			in = append(in, batch[i].NodeMessage)
		}
	}
	outcomes, err := s.function.Apply(ctx, in)
	if err == nil && len(outcomes) != len(in) {
		err = fmt.Errorf("it has returned %d results for %d rows", len(outcomes), len(in))
	}
	if err != nil {
		return fmt.Errorf("cannot run %s: %w", s.Label, err)
	}
	results := make([]item, 0, len(batch))
	for _, it := range batch {
		o := api.NodeOutcome{Action: "keep"}
		if it.failed == nil {
			o, outcomes = outcomes[0], outcomes[1:]
		}
		if o.Action == "fail" && p.groups {
			return errGroupFailed
		}
		if o.Action == "fail" {
			it.failed, it.reason = s, o.Reason
		}
		if o.Action == "keep" || o.Action == "fail" {
			results = append(results, it)
		}
		for _, m := range o.Messages {
			if m.Topic != "" && m.Topic != it.Topic {
				p.doubt = s.Label + " sends rows to another topic"
			}
			it.Key, it.Value = m.Key, m.Value
			results = append(results, it)
		}
	}
	return out(results)
}

// batcher passes items on in bounded batches.
type batcher struct {
	out   emit
	items []item
	bytes int
}

func (b *batcher) add(it item) error {
	if b.items, b.bytes = append(b.items, it), b.bytes+len(it.Value); len(b.items) < batchRows && b.bytes < batchBytes {
		return nil
	}
	return b.flush()
}

func (b *batcher) flush() error {
	items := b.items
	b.items, b.bytes = nil, 0
	return b.out(items)
}
