package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/sqlsink/internal/schedule"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

var (
	errRefusedRows = errors.New("the server refuses some rows")
	errMissingRows = errors.New("the target lacks a row that the source has changed")
)

// applier is the transaction of one run. Its commands run in goroutines, one after the other, so it
// changes nothing that it shares. It only reports errors: the task's own transaction finds their cause.
type applier struct {
	// session, offsets and output are copies with the run's connection.
	*session
	offsets *offsetTable
	output  *streamWriter
	work    *pendingBatch
	run     schedule.Run
	tx      sqldb.Transaction
	// tables are copies, by their index in work, because writes change their guesses.
	tables map[int]*sqldb.Table

	err error
	// isCommitting means that err is that of the commit.
	isCommitting bool
	// suspects are the tables of the last statement.
	suspects []*pending
	// missedDeletes are the tables whose deletes have not found their rows.
	missedDeletes []string
}

// newApplier returns the applier of a run. offsets must be its own.
func newApplier(db sqldb.Database, work *pendingBatch, run schedule.Run, w writer, offsets *offsetTable) *applier {
	own := *w.session
	own.db = db
	a := &applier{session: &own, offsets: offsets, work: work, run: run, tables: map[int]*sqldb.Table{}}
	w.session, offsets.session = a.session, a.session
	if w.missed != nil {
		w.missed = nil // an update without a row then fails the run
		w.missedDelete = func(table string) { a.missedDeletes = append(a.missedDeletes, table) }
	}
	a.output = &streamWriter{
		session: a.session, writer: &w, txn: &streamTx{session: a.session, offsets: newOffsetTable(a.session)},
		differ: func(*follow.State, string) { a.err = errMissingRows },
	}
	return a
}

// execute runs a command, and reports whether the run has been free of errors.
func (a *applier) execute(ctx context.Context, c schedule.Command) (ok bool) {
	defer func() {
		if v := recover(); v != nil { // here a panic would end the node; the task's own goroutine meets it again
			a.err, ok = fmt.Errorf("panic: %v", v), false
		}
	}()
	var err error
	switch c.Action {
	case schedule.DoWrite:
		err = a.write(ctx, c.Writes)
	case schedule.DoCommit:
		err = a.commit(ctx)
	case schedule.DoRollback:
		if a.tx != nil {
			a.tx.Rollback()
		}
	}
	a.err = cmp.Or(a.err, err)
	return a.err == nil
}

func (a *applier) begin(ctx context.Context) error {
	if a.tx != nil {
		return nil
	}
	tx, err := a.db.BeginConcurrent(ctx)
	if err != nil {
		return a.failure("begin", err)
	}
	a.tx, a.output.txn.tx = tx, tx
	return nil
}

func (a *applier) commit(ctx context.Context) error {
	a.suspects = nil
	if err := a.begin(ctx); err != nil {
		return err
	}
	if err := a.offsets.store(ctx, a.tx); err != nil {
		return err
	}
	a.isCommitting = true
	return a.tx.Commit(ctx)
}

// mayHaveCommitted reports whether the run has failed without an answer to its commit.
func (a *applier) mayHaveCommitted() bool {
	if !a.isCommitting || a.err == nil {
		return false
	}
	verdict := a.db.Judge(a.err)
	return verdict != sqldb.GaveWay && verdict != sqldb.Refused
}

// write sends the tables with few changes in one round trip, and then each other table.
func (a *applier) write(ctx context.Context, writes []schedule.Write) error {
	if err := a.begin(ctx); err != nil {
		return err
	}
	var small, large []*pending
	for _, p := range a.pendingOf(writes) {
		if a.work.onStream && a.output.pipelines(p) && !a.work.clashing[p.t.Name] {
			small = append(small, p)
		} else {
			large = append(large, p)
		}
	}
	if err := a.writePipelined(ctx, small); err != nil {
		return err
	}
	a.suspects = large
	large, err := a.output.writeScripted(ctx, large)
	if err != nil {
		return err
	}
	for _, p := range large {
		a.suspects = []*pending{p}
		if err := a.writeTable(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

func (a *applier) writePipelined(ctx context.Context, list []*pending) error {
	if len(list) == 0 {
		return nil
	}
	a.suspects = list
	changes := make([]sqldb.TableChanges, len(list))
	for i, p := range list {
		changes[i] = p.forPipeline()
	}
	if complete, err := a.tx.(sqldb.Pipeliner).SendPipeline(ctx, changes); !complete {
		return cmp.Or(err, errRefusedRows)
	}
	for _, one := range changes {
		if one.MissedDelete {
			a.missedDeletes = append(a.missedDeletes, one.Table.Name)
		}
	}
	return nil
}

func (a *applier) writeTable(ctx context.Context, p *pending) (err error) {
	var guilty []error
	if p.keyless || p.versions || a.work.clashing[p.t.Name] {
		guilty, err = a.output.writeChanges(ctx, p)
	} else {
		guilty, err = a.output.writer.write(ctx, a.tx, p)
	}
	if blamed := connectors.Blamed(errors.Join(guilty...)); len(blamed) > 0 {
		return blamed[0].Err
	}
	return err
}

// pendingOf returns the changes of some writes by table, as if the batch had only the run's records.
func (a *applier) pendingOf(writes []schedule.Write) (list []*pending) {
	writes = slices.Clone(writes)
	slices.SortFunc(writes, func(a, b schedule.Write) int { return cmp.Or(a.Table-b.Table, a.Change-b.Change) })
	for len(writes) > 0 {
		table, n := writes[0].Table, 1
		for n < len(writes) && writes[n].Table == table {
			n++
		}
		all := a.work.tables[table]
		if a.tables[table] == nil {
			a.tables[table] = new(*all.t)
		}
		p := &pending{
			t: a.tables[table], copies: all.copies, keyless: all.keyless, versions: all.versions, repeats: all.repeats,
			changes: make([]sqldb.Change, n),
		}
		for i, w := range writes[:n] {
			c := all.changes[w.Change]
			if c.Until >= a.run.To {
				c.Until = 0
			}
			c.Fresh = c.Fresh && (all.keyless || all.versions || c.Since >= a.run.From)
			p.changes[i], p.replaced, p.deletes = c, p.replaced || c.Until > 0, p.deletes || c.Row == nil
		}
		list, writes = append(list, p), writes[n:]
	}
	return list
}
