package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/network/backoff"
)

// flushes is how often a transaction is tried that the server gave up for another one's sake.
const flushes = 6

// Flush implements connectors.SinkTask: rows and offsets in one transaction (I3). Tasks that write to one table get
// into each other's way: the server then rolls one of them back, and it begins again.
func (t *task) Flush(ctx context.Context) error {
	if t.stream != nil {
		return t.stream.writeBatch(ctx, true)
	}
	defer t.reset() // what fails is put again
	if len(t.offsets) == 0 {
		return nil
	}
	return t.flushWaiting(ctx, t.flushBatch(ctx, false))
}

// flushBatch commits the pending changes. If a unique index rejects rows, it tries smaller parts of the batch, down to
// the source's order. With persist it does so for foreign keys, too.
func (t *task) flushBatch(ctx context.Context, persist bool) error {
	cuts, err := t.cuts(ctx)
	if err != nil {
		return err
	}
	if len(cuts) == 0 && t.limits == nil {
		all, err := t.writeSlices(ctx)
		if all {
			t.flushed()
		}
		if all || err != nil {
			return err
		}
	}
	together, inOrder := len(t.batch), !t.mixes()
	for n := 1; ; n++ {
		err := t.flush(ctx, together, cuts)
		if tp, ok := errors.AsType[notMine](err); ok { // its transaction, with its locks, has ended
			return t.whose(ctx, tp.TopicPartition)
		}
		if err == nil {
			t.flushed()
			return nil
		}
		if !inOrder && together > 1 && t.clashes(err) && (persist || !t.orphans(err)) {
			together = max(together/16, 1)
			n--
			continue
		}
		se, ok := errors.AsType[*serverError](err)
		if ok && se.verdict == outdated {
			clear(t.tables) // somebody has changed the table; the next put looks at it again
		}
		if n == flushes || !ok || se.verdict != gaveWay {
			return err
		}
		t.tc.Logger.Debug("the database rolled back the transaction because of a conflict with another transaction",
			"err", err, "attempt", n)
		retry := backoff.Policy{Min: 10 * time.Millisecond, Max: 10 * time.Second}
		if err := retry.Wait(ctx, n); err != nil {
			return err
		}
	}
}

// notMine: the row of a partition's offset is not as the task left it.
type notMine struct{ connectors.TopicPartition }

func (n notMine) Error() string {
	return fmt.Sprintf("the offset of %s-%d belongs to another task", n.Topic, n.Partition)
}

// whose finds out why.
func (t *task) whose(ctx context.Context, tp connectors.TopicPartition) error {
	next, err := t.takeOver(ctx, tp, 0)
	if err != nil {
		return err
	}
	return cmp.Or(t.lost(tp, next), connectors.Restart(notMine{tp}))
}

// flushed notes the committed offsets, and shows in status what the config had passed over.
func (t *task) flushed() {
	maps.Copy(t.known, t.offsets)
	r := &t.replacer
	r.committed.zeroDates += r.pending.zeroDates
	r.committed.nulBytes += r.pending.nulBytes
	r.pending = replaced{}
	now := [...]int64{t.valuesLeft, t.rowsGone, r.committed.zeroDates, r.committed.nulBytes}
	if t.tc.Report != nil && now != t.reported {
		t.reported = now
		detail := map[string]string{
			"values.left.out": strconv.FormatInt(t.valuesLeft, 10), "rows.not.there": strconv.FormatInt(t.rowsGone, 10),
		}
		if n := r.committed.zeroDates; n > 0 {
			detail[tables.ReplacedZeroDates] = strconv.FormatInt(n, 10)
		}
		if n := r.committed.nulBytes; n > 0 {
			detail[tables.ReplacedNULBytes] = strconv.FormatInt(n, 10)
		}
		t.tc.Report(detail)
	}
}

// flush writes what was put: the last change of each key of so many records that follow each other, with no cut between
// them.
func (t *task) flush(ctx context.Context, together int, cuts []int) error {
	tx, err := t.db.begin(ctx)
	if err != nil {
		return t.failure("begin", err)
	}
	defer tx.rollback()
	gone := t.rowsGone
	// The offsets' rows first: their locks keep two owners apart, and a fenced one writes nothing.
	if err := t.store(ctx, tx); err != nil {
		return err
	}
	var guilty []error
	var refusing []*target
	for from := 0; from < len(t.batch); {
		to := min(from+together, len(t.batch))
		if len(cuts) > 0 && cuts[0] <= to {
			to, cuts = cuts[0], cuts[1:]
		}
		if to-from < len(t.batch) {
			if err := t.retake(ctx, from, to); err != nil {
				t.rowsGone = gone
				return err
			}
			t.moved()
		}
		for _, name := range t.order {
			found, err := t.write(ctx, tx, t.pending[name])
			if err != nil {
				t.rowsGone = gone
				return t.blocks(t.pending[name], err)
			}
			guilty = append(guilty, found...)
			if len(found) > 0 && !slices.Contains(refusing, t.pending[name].t) {
				refusing = append(refusing, t.pending[name].t)
			}
		}
		from = to
	}
	if len(guilty) > 0 {
		// Nothing is kept: a change that a refused one of the same key had replaced must be written now.
		t.rowsGone = gone
		if err := t.unchanged(ctx, refusing); err != nil {
			return err
		}
		return errors.Join(guilty...)
	}
	if err := tx.commit(ctx); err != nil {
		t.rowsGone = gone
		if t.db.foreignKey(err) { // a deferred one: the missing change may come with a later batch
			return connectors.Retriable(t.failure("cannot commit", err))
		}
		err = t.failure("cannot commit", err)
		t.unsure = connectors.IsRetriable(err)
		return err
	}
	return nil
}

// store writes the offsets, in an order that all tasks share.
func (t *task) store(ctx context.Context, tx transaction) error {
	tps := slices.SortedFunc(maps.Keys(t.offsets), func(a, b connectors.TopicPartition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for _, tp := range tps {
		mine, err := tx.store(ctx, t.claim(tp, 0), t.offsets[tp])
		if err != nil {
			return t.failure("store offsets", err)
		}
		if !mine {
			return notMine{tp}
		}
	}
	return nil
}

// retake has only the changes of some records pending.
func (t *task) retake(ctx context.Context, from, to int) error {
	t.forget()
	left, counted := t.valuesLeft, t.replacer.pending
	defer func() { t.valuesLeft, t.replacer.pending = left, counted }() // they are counted
	for i := from; i < to; i++ {
		r := &t.batch[i]
		if t.skips(r, partitionOf(r)) {
			continue
		}
		if err := t.take(ctx, r, i); err != nil {
			return err
		}
	}
	return nil
}

// moved tells that a part of a long flush is done.
func (t *task) moved() {
	if t.tc.Moved != nil {
		t.tc.Moved()
	}
}

// write brings a table's pending changes into it: deletes first, then rows; each key has one change, so their order is
// free, but for what constraints make of it (cuts, mixes). It returns blame for those that the server refuses.
func (t *task) write(ctx context.Context, tx transaction, p *pending) (guilty []error, err error) {
	if p.emptied {
		if err := tx.truncate(ctx, p.t, t.moved); err != nil {
			what := "truncate " + p.t.name
			if t.db.judge(err) == refused { // for the sake of rows that refer to its own
				return []error{&connectors.RecordError{Index: p.index, Err: fmt.Errorf("%s: %w", what, t.db.explain(err))}}, nil
			}
			return nil, t.failure(what, err)
		}
	}
	p.t.rows = len(p.changes)
	deletes, rows := p.split(t.mode)
	for _, list := range [][]change{deletes, rows} {
		loaded, err := t.load(ctx, tx, p.t, list)
		if err != nil {
			return nil, err
		}
		list = list[loaded:]
		for part := t.statement(list); len(part) > 0; {
			list = list[len(part):]
			next := t.statement(list)
			if e, ok := tx.(expecter); ok && len(next) > 0 {
				e.expect(t.actionFor(next[0]), next)
			}
			found, err := t.apply(ctx, tx, p.t, t.actionFor(part[0]), part)
			if err != nil {
				return nil, err
			}
			if guilty, part = append(guilty, found...), next; t.endsWaiting(found) {
				return guilty, nil
			}
		}
	}
	return guilty, nil
}

// split returns the deletes and the rows to write.
func (p *pending) split(mode action) (deletes, rows []change) {
	if !p.replaced && !p.deletes {
		return nil, p.changes
	}
	rows = make([]change, 0, len(p.last))
	for _, c := range p.changes {
		switch {
		case c.until > 0: // replaced
		case c.row == nil:
			deletes = append(deletes, c)
		default:
			rows = append(rows, c)
			if mode == doInsert && c.gone != nil {
				deletes = append(deletes, *c.gone)
			}
		}
	}
	return deletes, rows
}

// statement returns the first changes of a list that go into one statement.
func (t *task) statement(list []change) []change {
	n := min(1, len(list))
	for n < len(list) && n < t.size && list[n].joins(list[0]) {
		n++
	}
	return list[:n]
}

// joins reports whether two changes can be in one statement: it has the same columns for all of its rows. Those of
// plain JSON come in several shapes, for 5 and 5.5 are of different types.
func (c change) joins(o change) bool {
	return c.shape == o.shape || c.shape.places == o.shape.places && c.partial == o.partial
}

func (t *task) actionFor(c change) action {
	switch {
	case c.row == nil:
		return doDelete
	case c.partial:
		return doUpdate
	case len(c.shape.keys) == 0:
		return doInsert
	}
	return t.mode
}

// apply does one thing to the rows of all changes of the list. When the server refuses it, which undoes that and
// nothing else, the list is halved until the guilty are found.
func (t *task) apply(
	ctx context.Context, tx transaction, tgt *target, do action, list []change,
) (guilty []error, err error) {
	what := do.String() + " " + tgt.name
	n, err := tx.apply(ctx, do, tgt, list[0].shape, list)
	if bad, ok := errors.AsType[valueErrors](err); ok {
		var rest []change
		for i, c := range list {
			if len(bad) > 0 && bad[0].row == i {
				guilty = append(guilty, &connectors.RecordError{Index: c.index, Err: fmt.Errorf("%s: %w", what, bad[0])})
				bad = bad[1:]
				continue
			}
			rest = append(rest, c)
		}
		if len(rest) > 0 {
			found, err := t.apply(ctx, tx, tgt, do, rest)
			return append(guilty, found...), err
		}
		return guilty, nil
	}
	switch {
	case err == nil && (do != doUpdate || n < 0 || n >= int64(len(list))):
		return nil, nil
	case err == nil && t.mode == doUpdate:
		t.rowsGone += int64(len(list)) - n
		return nil, nil
	case err == nil && t.stream != nil && len(t.pending[tgt.name].copies) > 0:
		t.stream.missRows(t.pending[tgt.name])
		return nil, nil
	case err == nil && len(list) == 1:
		err = fmt.Errorf("%s: the target lacks the row, and the change does not contain all columns to insert it: "+
			"load the table again", what)
		return []error{&connectors.RecordError{Index: list[0].index, Err: err}}, nil
	case err != nil && t.db.judge(err) != refused:
		return nil, t.failure(what, err)
	case err != nil && t.db.unfilled(err, list[0].shape):
		return nil, tables.Errorf(tgt.name, "%s: the table requires a column that the source lacks: give it a default, "+
			"or allow NULL: %w", what, err)
	case len(list) == 1:
		clash := t.db.clash(err)
		err = fmt.Errorf("%s: %w", what, t.db.explain(err))
		if clash { // it may pass: what makes way, or comes first, can be in another partition
			err = connectors.Retriable(err)
		}
		if clash && do != doInsert && list[0].shape.declared() {
			err = taken{err}
		}
		return []error{&connectors.RecordError{Index: list[0].index, Err: err}}, nil
	}
	for part := range slices.Chunk(list, (len(list)+1)/2) {
		found, err := t.apply(ctx, tx, tgt, do, part)
		if err != nil {
			return nil, err
		}
		if guilty = append(guilty, found...); t.endsWaiting(found) {
			break
		}
	}
	return guilty, nil
}

// endsWaiting reports whether the last blamed record waits. The search then ends: all later rows may wait, too.
func (t *task) endsWaiting(guilty []error) bool {
	if len(guilty) == 0 {
		return false
	}
	last := guilty[len(guilty)-1]
	return t.db.foreignKey(last) || t.stream != nil && t.db.clash(last)
}

// blocks marks an error of a table's statement as the table's, unless it is an outage or a conflict.
func (t *task) blocks(p *pending, err error) error {
	if se, ok := errors.AsType[*serverError](err); ok && se.verdict == lasting {
		err = tables.OfTable(p.t.name, err)
	}
	first := p.index
	if !p.emptied {
		first = p.changes[0].index
	}
	r := &t.batch[first]
	return tables.Blocks(partitionOf(r), r.Offset, err)
}
