package postgres

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// numbered replaces the last n question marks by PostgreSQL's parameters. Earlier ones belong to names.
func numbered(statement string, n int) string {
	for ; n > 0; n-- {
		at := strings.LastIndexByte(statement, '?')
		statement = statement[:at] + "$" + strconv.Itoa(n) + statement[at+1:]
	}
	return statement
}

func (t *pgTransaction) Exec(ctx context.Context, statement string, args ...any) error {
	_, err := t.tx.Exec(ctx, numbered(statement, len(args)), args...)
	return err
}

func (t *pgTransaction) Query(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return t.p.Texts(ctx, statement, args...)
}

func (t *pgTransaction) Count(ctx context.Context, statement string) (int64, error) {
	tag, err := t.tx.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (p *pgDatabase) Texts(ctx context.Context, statement string, args ...any) ([][]string, error) {
	if err := p.ensure(ctx); err != nil {
		return nil, err
	}
	defer p.rest()
	if statement = numbered(statement, len(args)); len(args) == 0 {
		args = []any{pgx.QueryExecModeExec} // a statement with literals does not come again
	}
	rows, err := p.conn.Query(ctx, statement, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, func(r pgx.CollectableRow) ([]string, error) {
		row := make([]string, len(r.FieldDescriptions()))
		return row, r.Scan(sqldb.Pointers(row)...)
	})
}

func (t *pgTransaction) ExecAll(ctx context.Context, list []string) (found []int64, err error) {
	results, err := t.p.conn.PgConn().Exec(ctx, strings.Join(list, ";\n")).ReadAll()
	for _, result := range results {
		found = append(found, result.CommandTag.RowsAffected())
	}
	return found, err
}

func (t *pgTransaction) Savepoint(ctx context.Context) (end func(keep bool) error, err error) {
	stages := len(t.fresh)
	return func(keep bool) error {
		if keep {
			return t.Exec(ctx, "RELEASE SAVEPOINT attempt")
		}
		for _, id := range t.fresh[stages:] {
			t.p.forget(id)
		}
		return t.Exec(ctx, "ROLLBACK TO SAVEPOINT attempt; RELEASE SAVEPOINT attempt")
	}, t.Exec(ctx, "SAVEPOINT attempt")
}

// DeleteEqual copies the rows into a temporary table, and compares the rows of both tables as text.
func (t *pgTransaction) DeleteEqual(
	ctx context.Context, tgt *sqldb.Table, list []sqldb.Change, _ func(*sqldb.Table, []sqldb.Change) error,
) (int64, error) {
	d, fitted := dialect{}, list[0].Shape
	stage, err := t.stage(ctx, tgt, fitted)
	if err != nil {
		return 0, err
	}
	statement := fmt.Sprintf(`DELETE FROM %[1]s WHERE (tableoid, ctid) IN (SELECT part, place FROM (
		SELECT t.tableoid part, t.ctid place, s.n, row_number() OVER (PARTITION BY s.whole) nth FROM %[1]s t
		JOIN (SELECT %[3]s whole, count(*) n FROM %[2]s t GROUP BY 1) s ON %[3]s = s.whole) found WHERE nth <= n)`,
		d.Quote(tgt.Name), stage, "ROW("+sqldb.Names(d.Column, fitted.Fields, ",", "t.%s")+")::text")
	n, err := t.write(ctx, tgt, stage, statement, work{shape: fitted, list: list, deletes: true})
	t.full[stage] = true
	return n, err
}
