package sqlsink

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

// numbered replaces the last n question marks by PostgreSQL's parameters. Earlier ones belong to names.
func numbered(statement string, n int) string {
	for ; n > 0; n-- {
		at := strings.LastIndexByte(statement, '?')
		statement = statement[:at] + "$" + strconv.Itoa(n) + statement[at+1:]
	}
	return statement
}

func (t *pgTransaction) exec(ctx context.Context, statement string, args ...any) error {
	_, err := t.tx.Exec(ctx, numbered(statement, len(args)), args...)
	return err
}

func (t *pgTransaction) query(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return t.p.texts(ctx, statement, args...)
}

func (t *pgTransaction) count(ctx context.Context, statement string) (int64, error) {
	tag, err := t.tx.Exec(ctx, statement)
	return tag.RowsAffected(), err
}

func (p *pgDatabase) texts(ctx context.Context, statement string, args ...any) ([][]string, error) {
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
		return row, r.Scan(pointers(row)...)
	})
}

func (t *pgTransaction) execAll(ctx context.Context, list []string) error {
	return t.exec(ctx, strings.Join(list, ";\n"))
}

func (t *pgTransaction) savepoint(ctx context.Context) (end func(keep bool) error, err error) {
	stages := len(t.fresh)
	return func(keep bool) error {
		if keep {
			return t.exec(ctx, "RELEASE SAVEPOINT attempt")
		}
		for _, id := range t.fresh[stages:] {
			t.p.forget(id)
		}
		return t.exec(ctx, "ROLLBACK TO SAVEPOINT attempt; RELEASE SAVEPOINT attempt")
	}, t.exec(ctx, "SAVEPOINT attempt")
}

// deleteEqual copies the rows into a temporary table, and compares the rows of both tables as text.
func (t *pgTransaction) deleteEqual(
	ctx context.Context, tgt *target, list []change, _ func(*target, []change) error,
) (int64, error) {
	d, fitted := pgDialect{}, list[0].shape
	stage, err := t.stage(ctx, tgt, fitted)
	if err != nil {
		return 0, err
	}
	statement := fmt.Sprintf(`DELETE FROM %[1]s WHERE (tableoid, ctid) IN (SELECT part, place FROM (
		SELECT t.tableoid part, t.ctid place, s.n, row_number() OVER (PARTITION BY s.whole) nth FROM %[1]s t
		JOIN (SELECT %[3]s whole, count(*) n FROM %[2]s t GROUP BY 1) s ON %[3]s = s.whole) found WHERE nth <= n)`,
		d.quote(tgt.name), stage, "ROW("+names(d.column, fitted.fields, ",", "t.%s")+")::text")
	n, err := t.write(ctx, tgt, stage, statement, work{shape: fitted, list: list, deletes: true})
	t.full[stage] = true
	return n, err
}
