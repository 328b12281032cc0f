package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// writer writes pending changes in a transaction, and finds the records that the server refuses.
type writer struct {
	*session
	counts *counters
	// size is the number of rows of one statement.
	size int
	// loadRejected is set once a rejected LOAD DATA has ended a transaction. The task then uses only
	// INSERT, so that the repeated transaction cannot end in the same way. All connections share it.
	loadRejected *atomic.Bool
	// parents are the tables, in lower case, whose deletes cascade. looked is when they were read.
	parents map[string]bool
	looked  time.Time
	// missed is nil unless the task reads stream topics. It is told of a table whose updates have not
	// found their rows, and reports whether the status shows that.
	missed func(table string, updates []sqldb.Change) bool
	// missedDelete is set together with missed. It is told of a table whose deletes have not found their rows.
	missedDelete func(table string)
}

func newWriter(s *schema) *writer {
	return &writer{
		session: s.session, counts: s.counts, size: s.dialect.AtOnce(int(s.v.Int(BatchSize))),
		loadRejected: new(atomic.Bool),
	}
}

// write brings a table's pending changes into it: deletes first, then rows; each key has one change, so their order is
// free, but for what constraints make of it (cuts, mixes). It returns blame for those that the server refuses.
func (t *writer) write(ctx context.Context, tx sqldb.Transaction, p *pending) (guilty []error, err error) {
	if p.emptied {
		if err := tx.Truncate(ctx, p.t, t.moved); err != nil {
			what := "truncate " + p.t.Name
			if t.db.Judge(err) == sqldb.Refused { // for the sake of rows that refer to its own
				return []error{&connectors.RecordError{Index: p.index, Err: fmt.Errorf("%s: %w", what, t.db.Explain(err))}}, nil
			}
			return nil, t.failure(what, err)
		}
	}
	p.t.Rows = len(p.changes)
	deletes, rows := p.split(t.mode)
	for _, list := range [][]sqldb.Change{deletes, rows} {
		loaded, err := t.load(ctx, tx, p.t, list)
		if err != nil {
			return nil, err
		}
		list = list[loaded:]
		for part := t.statement(list); len(part) > 0; {
			list = list[len(part):]
			next := t.statement(list)
			if e, ok := tx.(sqldb.Expecter); ok && len(next) > 0 {
				e.Expect(t.actionFor(next[0]), next)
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
func (p *pending) split(mode sqldb.Action) (deletes, rows []sqldb.Change) {
	if !p.replaced && !p.deletes {
		return nil, p.changes
	}
	rows = make([]sqldb.Change, 0, len(p.last))
	for _, c := range p.changes {
		switch {
		case c.Until > 0: // replaced
		case c.Row == nil:
			deletes = append(deletes, c)
		default:
			rows = append(rows, c)
			if mode == sqldb.DoInsert && c.Gone != nil {
				deletes = append(deletes, *c.Gone)
			}
		}
	}
	return deletes, rows
}

// forPipeline returns the changes as sqldb.Pipeliner takes them.
func (p *pending) forPipeline() sqldb.TableChanges {
	deletes, rows := p.split(sqldb.DoUpsert)
	return sqldb.TableChanges{Table: p.t, Deletes: deletes, Rows: rows}
}

// statement returns the first changes of a list that go into one statement.
func (t *writer) statement(list []sqldb.Change) []sqldb.Change {
	n := min(1, len(list))
	for n < len(list) && n < t.size && list[n].Joins(list[0]) {
		n++
	}
	return list[:n]
}

func (t *writer) actionFor(c sqldb.Change) sqldb.Action {
	switch {
	case c.Row == nil:
		return sqldb.DoDelete
	case c.Partial:
		return sqldb.DoUpdate
	case len(c.Shape.Keys) == 0:
		return sqldb.DoInsert
	}
	return t.mode
}

// apply does one thing to the rows of all changes of the list. When the server refuses it, which undoes that and
// nothing else, the list is halved until the guilty are found.
func (t *writer) apply(
	ctx context.Context, tx sqldb.Transaction, tgt *sqldb.Table, do sqldb.Action, list []sqldb.Change,
) (guilty []error, err error) {
	what := do.String() + " " + tgt.Name
	n, err := tx.Apply(ctx, do, tgt, list[0].Shape, list)
	if bad, ok := errors.AsType[sqldb.ValueErrors](err); ok {
		var rest []sqldb.Change
		for i, c := range list {
			if len(bad) > 0 && bad[0].Row == i {
				guilty = append(guilty, &connectors.RecordError{Index: c.Index, Err: fmt.Errorf("%s: %w", what, bad[0])})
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
	if err == nil && do == sqldb.DoDelete && n >= 0 && n < int64(len(list)) && t.missedDelete != nil {
		t.missedDelete(tgt.Name)
	}
	switch {
	case err == nil && (do != sqldb.DoUpdate || n < 0 || n >= int64(len(list))):
		return nil, nil
	case err == nil && t.mode == sqldb.DoUpdate:
		t.counts.rowsGone += int64(len(list)) - n
		return nil, nil
	case err == nil && t.missed != nil && t.missed(tgt.Name, list):
		return nil, nil
	case err == nil && len(list) == 1:
		err = fmt.Errorf("%s: the target lacks the row, and the change does not contain all columns to insert it: "+
			"load the table again", what)
		return []error{&connectors.RecordError{Index: list[0].Index, Err: err}}, nil
	case err != nil && t.db.Judge(err) != sqldb.Refused:
		return nil, t.failure(what, err)
	case err != nil && t.db.Unfilled(err, list[0].Shape):
		return nil, tables.Errorf(tgt.Name, "%s: the table requires a column that the source lacks: give it a default, "+
			"or allow NULL: %w", what, err)
	case len(list) == 1:
		clash := t.db.Clash(err)
		err = fmt.Errorf("%s: %w", what, t.db.Explain(err))
		if clash { // it may pass: what makes way, or comes first, can be in another partition
			err = connectors.Retriable(err)
		}
		if clash && do != sqldb.DoInsert && list[0].Shape.Declared() {
			err = taken{err}
		}
		return []error{&connectors.RecordError{Index: list[0].Index, Err: err}}, nil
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
func (t *writer) endsWaiting(guilty []error) bool {
	if len(guilty) == 0 {
		return false
	}
	last := guilty[len(guilty)-1]
	return t.db.ForeignKey(last) || t.missed != nil && t.db.Clash(last)
}

// load writes the first changes of a list with LOAD DATA where that gives the same result as INSERT, and returns their
// number.
func (t *writer) load(ctx context.Context, tx sqldb.Transaction, tgt *sqldb.Table, list []sqldb.Change) (int, error) {
	m, ok := tx.(sqldb.Loader)
	if !ok || len(list) < sqldb.LoadLeast || !t.v.Bool(LoadData) {
		return 0, nil
	}
	if t.loadRejected.Load() {
		return 0, nil
	}
	if end := slices.IndexFunc(list, func(c sqldb.Change) bool { return !c.Joins(list[0]) }); end >= 0 {
		list = list[:end]
	}
	do := t.actionFor(list[0])
	if len(list) < sqldb.LoadLeast || do != sqldb.DoInsert && do != sqldb.DoUpsert {
		return 0, nil
	}
	again := &tgt.Loading.Insert
	replace := do == sqldb.DoUpsert && !sqldb.AllFresh(list) || !again.Due()
	if replace {
		if again = &tgt.Loading.Replace; do == sqldb.DoInsert || !again.Due() {
			return 0, nil
		}
		if err := t.look(ctx); err != nil {
			return 0, err
		}
	}
	// REPLACE would delete the rows that refer to a parent's, if only until the sink undoes it.
	n, err := 0, error(sqldb.Unloaded("a foreign key refers to the table"))
	if !replace || !t.parents[strings.ToLower(tgt.Name)] {
		n, err = m.Load(ctx, tgt, list, replace)
	}
	if err == nil {
		*again = sqldb.Guess{}
		return n, nil
	}
	if rejected, ok := errors.AsType[sqldb.LoadRejected](err); ok {
		return 0, t.abandonLoads(tgt.Name, rejected)
	}
	again.Wrong() // also if the transaction is lost: a proxy may hang up on each LOAD DATA
	why, ok := errors.AsType[sqldb.Unloaded](err)
	if !ok {
		return 0, t.failure(do.String()+" "+tgt.Name, err)
	}
	if tgt.Loading.Reported != string(why) {
		tgt.Loading.Reported = string(why)
		t.tc.Logger.Info("writing with INSERT, which is slower than LOAD DATA", "table", tgt.Name, "reason", string(why))
	}
	return n, nil
}

// abandonLoads switches the task to INSERT. Its error makes the caller repeat the transaction.
func (t *writer) abandonLoads(table string, cause sqldb.LoadRejected) error {
	if !t.loadRejected.Swap(true) {
		t.tc.Logger.Info("writing with INSERT until the task restarts, which is slower than LOAD DATA",
			"table", table, "reason", cause.Error())
	}
	return connectors.Retriable(&serverError{sqldb.GaveWay, abandonedLoadError{cause}})
}

// abandonedLoadError means that a rejected LOAD DATA has ended the transaction.
type abandonedLoadError struct{ cause sqldb.LoadRejected }

func (e abandonedLoadError) Error() string {
	return e.cause.Error() + "; the sink writes the rows again with INSERT"
}

// AvoidsCause asks the worker to repeat staged records with this task. A new task would try
// LOAD DATA again.
func (abandonedLoadError) AvoidsCause() {}

// look asks for the parents if it is time. A server that can't tell, or not in good time, has none.
func (t *writer) look(ctx context.Context) error {
	if time.Since(t.looked) <= lookAge {
		return nil
	}
	short, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	names, err := t.db.Parents(short)
	if err != nil && (ctx.Err() != nil || short.Err() == nil && t.db.Judge(err) == sqldb.Passing) {
		return t.failure("cannot read foreign keys", err)
	}
	t.looked = time.Now()
	if err != nil {
		t.tc.Logger.Warn("cannot read the target's foreign keys; a cascading delete may run before earlier changes of other tables", "err", err)
		return nil
	}
	t.parents = make(map[string]bool, len(names))
	for _, name := range names {
		t.parents[strings.ToLower(name)] = true
	}
	return nil
}

// checkDeletes refuses a stream's deletes that the target would pass on to other tables. A changed
// key and a reload also delete rows, whose children must stay.
func (t *writer) checkDeletes(ctx context.Context, table string) error {
	if !t.db.ChecksForeignKeys() {
		return nil
	}
	if err := t.look(ctx); err != nil || !t.parents[strings.ToLower(table)] || !t.db.ChecksForeignKeys() {
		return err
	}
	err := fmt.Errorf("a delete from table %s would cascade in the target, and the sink may not switch that off: %s",
		table, t.db.ForeignKeyFix())
	return connectors.WithCode(err, connectors.CodeMissingPrivilege, "")
}
