package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// pgTransaction copies rows into temporary tables of the targets' own types, and merges them.
type pgTransaction struct {
	p  *pgDatabase
	tx pgx.Tx
	// fresh are stages made in this transaction, which are gone if it is rolled back; full those that hold rows.
	fresh []string
	full  map[string]bool
	// brief are the stages that the commit drops.
	brief []string
	buf   []byte
	done  bool
	bulk  sqldb.BulkBudget
}

func (t *pgTransaction) Commit(ctx context.Context) error {
	err := t.tx.Commit(ctx)
	t.done, t.p.open = err == nil, false
	if err == nil {
		for _, id := range t.brief {
			t.p.forget(id)
		}
		t.p.altered = false
		t.p.rest()
		return nil
	}
	if errors.Is(err, pgx.ErrTxCommitRollback) {
		return fmt.Errorf("the server rolled the transaction back: %w", err)
	}
	return err
}

func (t *pgTransaction) Rollback() {
	if t.done {
		return
	}
	t.p.open = false
	for _, id := range t.fresh {
		t.p.forget(id)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = t.tx.Rollback(ctx) // where that fails, the connection is closed
	t.p.rest()
}

// addOffset adds the update of an offset. It finds no row if the task is fenced, or if the database
// has lost commits.
func (s *script) addOffset(o sqldb.Offset) {
	c := o.Claim
	s.add("UPDATE "+dialect{}.Quote(c.Table)+" SET next_offset=$1, epoch=$2 "+
		"WHERE connector=$3 AND topic=$4 AND kpartition=$5 AND epoch<=$2 AND next_offset>=$6", [][]byte{
		strconv.AppendInt(nil, o.Next, 10), strconv.AppendUint(nil, c.Epoch, 10), []byte(c.Connector),
		[]byte(c.Partition.Topic), strconv.AppendInt(nil, int64(c.Partition.Partition), 10),
		strconv.AppendInt(nil, c.Next, 10),
	}, nil)
}

func (t *pgTransaction) Store(ctx context.Context, o sqldb.Claim, next int64) (bool, error) {
	refused, err := t.StoreAll(ctx, []sqldb.Offset{{Claim: o, Next: next}})
	return err == nil && refused < 0, err
}

func (t *pgTransaction) StoreAll(ctx context.Context, offsets []sqldb.Offset) (refused int, err error) {
	s := script{db: t.p}
	for _, o := range offsets {
		s.addOffset(o)
	}
	tags, err := s.run(ctx)
	return slices.IndexFunc(tags, isMissedUpdate), err
}

// Truncate deletes where the server refuses to TRUNCATE: a foreign key refers to the table, whether there are rows that
// do or not.
func (t *pgTransaction) Truncate(ctx context.Context, tgt *sqldb.Table, _ func()) error {
	table := dialect{}.Quote(tgt.Name)
	err := t.kept(ctx, "TRUNCATE "+table)
	if pe, ok := errors.AsType[*pgconn.PgError](err); ok && pe.Code == "0A000" {
		err = t.kept(ctx, "DELETE FROM "+table)
	}
	return err
}

// kept runs a statement in a savepoint of its own, which keeps the transaction when the server refuses it.
func (t *pgTransaction) kept(ctx context.Context, statement string) error {
	return pgx.BeginFunc(ctx, t.tx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, statement)
		return err
	})
}

// Apply implements sqldb.Transaction.
func (t *pgTransaction) Apply(
	ctx context.Context, do sqldb.Action, tgt *sqldb.Table, s *sqldb.Shape, list []sqldb.Change,
) (int64, error) {
	table, w := dialect{}.Quote(tgt.Name), work{shape: s, list: list, deletes: do == sqldb.DoDelete}
	direct := !slices.ContainsFunc(s.Fields, func(f sqldb.Field) bool { return f.To.Staged })
	if do == sqldb.DoInsert && direct {
		return t.write(ctx, tgt, table, "", w)
	}
	if do == sqldb.DoUpsert && direct && tgt.Fresh.Likely(list) {
		// What the source has just made is not in the target, but for what comes again: then the table says so, and it is
		// merged.
		n, err := t.write(ctx, tgt, table, "", w)
		pe, _ := errors.AsType[*pgconn.PgError](err)
		if pe == nil || pe.Code != "23505" {
			return n, err
		}
		tgt.Fresh.Wrong()
	}
	if do == sqldb.DoUpsert && direct {
		if done, err := t.upsertFew(ctx, tgt, list); done || err != nil {
			return int64(len(list)), err
		}
		if done, err := t.upsertApart(ctx, tgt, w); done || err != nil {
			return int64(len(list)), err
		}
	}
	stage, err := t.stage(ctx, tgt, s)
	if err != nil {
		return 0, err
	}
	n, err := t.write(ctx, tgt, stage, mergeSQL(do, tgt, s, stage), w)
	t.full[stage] = t.full[stage] || err == nil
	return n, err
}

// work are rows of one shape that go to the server together. Of deletes only the keys go.
type work struct {
	shape   *sqldb.Shape
	list    []sqldb.Change
	deletes bool
	types   []uint32 // of the columns, for COPY's binary form; nil: text
}

// write tries the binary form for many rows. Text follows if a value has none, or if the server does not know it.
func (t *pgTransaction) write(ctx context.Context, tgt *sqldb.Table, into, merge string, w work) (int64, error) {
	if len(w.list) < BinaryLeast || w.deletes || !tgt.Binary.Due() {
		return t.guarded(ctx, into, merge, w)
	}
	if w.types = binaryTypesOf(w.shape); w.types != nil {
		n, err := t.guarded(ctx, into, merge, w)
		if err == nil {
			tgt.Binary = sqldb.Guess{}
		}
		if err == nil || !errors.Is(err, errOnlyText) && t.p.Judge(err) != sqldb.Lasting {
			return n, err
		}
		tgt.Binary.Wrong()
		w.types = nil
	}
	return t.guarded(ctx, into, merge, w)
}

// guarded runs within a savepoint, which keeps the transaction when the server refuses something.
func (t *pgTransaction) guarded(ctx context.Context, into, merge string, w work) (int64, error) {
	if _, err := t.tx.Exec(ctx, "SAVEPOINT millrace"); err != nil {
		return 0, err
	}
	n, err := t.run(ctx, into, merge, w)
	if err == nil {
		return n, nil
	}
	if _, undo := t.tx.Exec(ctx, "ROLLBACK TO SAVEPOINT millrace"); undo != nil && !t.p.conn.IsClosed() {
		return 0, errors.Join(err, undo)
	}
	return 0, err
}

// run copies the rows, merges them, and releases the savepoint.
func (t *pgTransaction) run(ctx context.Context, into, merge string, w work) (int64, error) {
	if t.full[into] {
		if _, err := t.tx.Exec(ctx, "TRUNCATE "+into); err != nil {
			return 0, err
		}
	}
	tag, err := t.send(ctx, into, w)
	if err != nil {
		return 0, err
	}
	if merge == "" {
		_, err = t.tx.Exec(ctx, "RELEASE SAVEPOINT millrace")
		return tag.RowsAffected(), err
	}
	results, err := t.p.conn.PgConn().Exec(ctx, merge+"; RELEASE SAVEPOINT millrace").ReadAll()
	if err != nil {
		return 0, err
	}
	return results[len(results)-2].CommandTag.RowsAffected(), nil
}

// stagesMax bounds the temporary tables of a connection.
const stagesMax = 64

// stage returns the temporary table for a shape. It is empty at the begin of each transaction.
func (t *pgTransaction) stage(ctx context.Context, tgt *sqldb.Table, s *sqldb.Shape) (string, error) {
	columns := sqldb.Names(dialect{}.Column, s.Fields, ",", "%s")
	id := tgt.Name + "\x00" + columns
	for _, f := range s.Fields {
		id = strings.Join([]string{id, f.To.Text}, "\x00")
	}
	if name := t.p.stages[id]; name != "" {
		return name, nil
	}
	if len(t.p.order) >= stagesMax {
		oldest := t.p.order[0]
		if _, err := t.tx.Exec(ctx, "DROP TABLE IF EXISTS "+t.p.stages[oldest]); err != nil {
			return "", err
		}
		t.p.forget(oldest)
	}
	t.p.made++
	name := "pg_temp.millrace_stage_" + strconv.Itoa(t.p.made)
	like := "SELECT " + columns + " FROM " + dialect{}.Quote(tgt.Name) + " WITH NO DATA"
	onCommit := "DELETE ROWS"
	// A lasting stage would keep migrations and cut-overs from dropping its columns' types.
	if slices.ContainsFunc(s.Fields, func(f sqldb.Field) bool { return f.To.UserType }) {
		onCommit = "DROP"
		t.brief = append(t.brief, id)
	}
	create := "CREATE TEMPORARY TABLE " + strings.TrimPrefix(name, "pg_temp.") + " ON COMMIT " + onCommit + " AS " + like
	if _, err := t.tx.Exec(ctx, create); err != nil {
		return "", err
	}
	t.p.stages[id] = name
	t.p.order = append(t.p.order, id)
	t.fresh = append(t.fresh, id)
	return name, nil
}

func (p *pgDatabase) forget(id string) {
	delete(p.stages, id)
	if i := slices.Index(p.order, id); i >= 0 {
		p.order = slices.Delete(p.order, i, i+1)
	}
}

// replaced returns the fields that an upsert writes into an existing row. They include a key that
// ignores case, because the row may have another spelling of it.
func replaced(s *sqldb.Shape) []sqldb.Field {
	fields := s.Rest()
	for _, f := range s.Keys {
		if collation.RulesOf(f.To.Text, f.To.Collation, "").Folds() {
			fields = append(fields, f)
		}
	}
	return fields
}

// mergeSQL brings the rows of a stage into their table.
func mergeSQL(do sqldb.Action, tgt *sqldb.Table, s *sqldb.Shape, stage string) string {
	d := dialect{}
	table, all := d.Quote(tgt.Name), sqldb.Names(d.Column, s.Fields, ",", "%s")
	same := sqldb.Names(d.Column, s.Keys, " AND ", "t.%[1]s = s.%[1]s")
	var rest, fixed []sqldb.Field
	for _, f := range replaced(s) {
		if f.To.Always {
			fixed = append(fixed, f)
		} else {
			rest = append(rest, f)
		}
	}
	insert := "INSERT INTO " + table + " (" + all + ") OVERRIDING SYSTEM VALUE SELECT " + all + " FROM " + stage
	switch do {
	case sqldb.DoInsert:
		return insert
	case sqldb.DoDelete:
		return "DELETE FROM " + table + " t USING " + stage + " s WHERE " + same
	case sqldb.DoUpdate:
		set := sqldb.Names(d.Column, rest, ", ", "%[1]s = s.%[1]s")
		if set == "" { // there is nothing to change, but it counts whether the row is there
			return "SELECT FROM " + table + " t JOIN " + stage + " s ON " + same + " FOR UPDATE OF t"
		}
		return "UPDATE " + table + " t SET " + set + " FROM " + stage + " s WHERE " + same
	case sqldb.DoUpsert:
	}
	then := "NOTHING"
	if len(rest) > 0 {
		then = "UPDATE SET " + sqldb.Names(d.Column, rest, ", ", "%[1]s = excluded.%[1]s")
	}
	q := insert + " ON CONFLICT (" + sqldb.Names(d.Column, s.Keys, ",", "%s") + ") DO " + then
	if len(fixed) > 0 { // the server changes no number that it has given, so a row that has another one is made anew
		q = "DELETE FROM " + table + " t USING " + stage + " s WHERE " + same + " AND (" + sqldb.Names(
			d.Column,
			fixed,
			" OR ",
			"t.%[1]s IS DISTINCT FROM s.%[1]s",
		) + "); " + q
	}
	return q
}
