package postgres

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// INSERT … ON CONFLICT costs more than a COPY of the new rows and an UPDATE of the others. The source says which are
// which. If the table disagrees, or anything else fails, the sink undoes both and takes the general way.

// ApartLeast is the number of rows from which on that is worth the checks.
const ApartLeast = 500

// byIndex keeps the planner from reading the whole table, and from compiling the statement. byDefault undoes it.
const (
	byIndex   = "SET LOCAL enable_hashjoin=off; SET LOCAL enable_mergejoin=off; SET LOCAL jit=off"
	byDefault = "SET LOCAL enable_hashjoin TO DEFAULT; SET LOCAL enable_mergejoin TO DEFAULT; SET LOCAL jit TO DEFAULT"
)

var errNotApart = errors.New("the rows need ON CONFLICT")

// upsertApart reports whether it has written the rows. Otherwise the transaction is as before.
func (t *pgTransaction) upsertApart(ctx context.Context, tgt *sqldb.Table, w work) (bool, error) {
	rest := w.shape.Rest()
	numbered := slices.ContainsFunc(rest, func(f sqldb.Field) bool { return f.To.Always }) // UPDATE can't set it
	if len(w.list) < ApartLeast || sqldb.AllFresh(w.list) || len(rest) == 0 || numbered || !tgt.Apart.Due() {
		return false, nil
	}
	stage, err := t.stage(ctx, tgt, w.shape)
	if err != nil {
		return false, err
	}
	if _, err := t.tx.Exec(ctx, "SAVEPOINT apart"); err != nil {
		return false, err
	}
	if err = t.writeApart(ctx, tgt, stage, w); err == nil {
		tgt.Apart = sqldb.Guess{}
		return true, nil
	}
	tgt.Apart.Wrong()
	if _, undo := t.tx.Exec(ctx, "ROLLBACK TO SAVEPOINT apart; RELEASE SAVEPOINT apart"); undo != nil {
		return false, errors.Join(err, undo)
	}
	return false, nil
}

func (t *pgTransaction) writeApart(ctx context.Context, tgt *sqldb.Table, stage string, w work) error {
	if err := t.suitsApart(ctx, tgt); err != nil {
		return err
	}
	fresh, known := work{shape: w.shape}, w
	if slices.ContainsFunc(w.list, func(c sqldb.Change) bool { return c.Fresh }) {
		known.list = nil
		for _, c := range w.list {
			if c.Fresh {
				fresh.list = append(fresh.list, c)
			} else {
				known.list = append(known.list, c)
			}
		}
	}
	n, err := t.write(ctx, tgt, stage, byIndex+"; "+mergeSQL(sqldb.DoUpdate, tgt, w.shape, stage), known)
	t.full[stage] = true
	if err == nil && n != int64(len(known.list)) {
		return errNotApart
	}
	if err == nil && len(fresh.list) > 0 {
		_, err = t.write(ctx, tgt, dialect{}.Quote(tgt.Name), "", fresh)
	}
	if err == nil {
		_, err = t.tx.Exec(ctx, byDefault+"; RELEASE SAVEPOINT apart")
	}
	return err
}

// suitsApart returns errNotApart if triggers or constraints could change the result. It also does for partitioned
// tables, and if the statistics show a nearly empty table: the planner might then compare each row with each change.
func (t *pgTransaction) suitsApart(ctx context.Context, tgt *sqldb.Table) error {
	ties, err := t.p.Ties(ctx, tgt.Name)
	if err != nil {
		return err
	}
	var planned bool
	err = t.tx.QueryRow(ctx, "SELECT relkind = 'r' AND (relpages = 0 OR reltuples >= 1000) FROM pg_class "+
		"WHERE oid = to_regclass($1)", dialect{}.Quote(tgt.Name)).Scan(&planned)
	if err == nil && (ties != "" || !planned) {
		return errNotApart
	}
	return err
}
