package mysql

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

func (m *mysqlTransaction) Exec(ctx context.Context, statement string, args ...any) error {
	_, err := m.tx.ExecContext(ctx, statement, args...)
	return err
}

func (m *mysqlTransaction) Query(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return scanTexts(m.tx.QueryContext(ctx, statement, args...))
}

func (m *mysqlDatabase) Texts(ctx context.Context, statement string, args ...any) ([][]string, error) {
	return scanTexts(m.db.QueryContext(ctx, statement, args...))
}

func (m *mysqlTransaction) Count(ctx context.Context, statement string) (int64, error) {
	result, err := m.tx.ExecContext(ctx, statement)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func scanTexts(rows *sql.Rows, err error) (out [][]string, _ error) {
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		row := make([]string, len(names))
		if err := rows.Scan(sqldb.Pointers(row)...); err != nil {
			return nil, err
		}
		out = append(out, row)
	}
	return out, rows.Err()
}

func (m *mysqlTransaction) ExecAll(ctx context.Context, list []string) ([]int64, error) {
	return m.db.runScript(ctx, m.tx, list)
}

// Savepoint releases nothing, because the server replaces a savepoint of the same name.
func (m *mysqlTransaction) Savepoint(ctx context.Context) (end func(keep bool) error, err error) {
	return func(keep bool) error {
		if keep {
			return nil
		}
		return m.Exec(ctx, "ROLLBACK TO SAVEPOINT attempt")
	}, m.Exec(ctx, "SAVEPOINT attempt")
}

// DeleteEqual compares hashes, because rows have no IDs. One statement deletes the rows of which no equal one stays.
func (m *mysqlTransaction) DeleteEqual(
	ctx context.Context, tgt *sqldb.Table, list []sqldb.Change, insert func(*sqldb.Table, []sqldb.Change) error,
) (found int64, err error) {
	d := dialect{}
	var values []string
	for _, f := range list[0].Shape.Fields {
		value := d.Column(f.To.Name)
		if f.To.Kind == "float" {
			value += "+0e0" // a float prints with only six digits
		}
		values = append(values, "COALESCE(SHA2(CAST("+value+" AS BINARY),256),'-')")
	}
	hash, from := "SHA2(CONCAT("+strings.Join(values, ",")+"),256)", " FROM "+d.Quote(tgt.Name)+" WHERE "
	wanted, err := m.countHashes(ctx, tgt, list, hash, insert)
	if err != nil {
		return 0, err
	}
	all := func() string { return hash + " IN ('" + strings.Join(slices.Sorted(maps.Keys(wanted)), "','") + "')" }
	repeated, err := m.Query(ctx, "SELECT "+hash+", COUNT(*)"+from+all()+" GROUP BY 1 HAVING COUNT(*)>1")
	if err != nil {
		return 0, err
	}
	for _, row := range repeated {
		if limit := strconv.Itoa(wanted[row[0]]); limit != row[1] {
			n, err := m.Count(ctx, "DELETE"+from+hash+"='"+row[0]+"' LIMIT "+limit)
			if err != nil {
				return 0, err
			}
			found += n
			delete(wanted, row[0])
		}
	}
	n, err := m.Count(ctx, "DELETE"+from+all())
	return found + n, err
}

// countHashes lets the server hash the deleted rows in a temporary table, where they have the target's types.
func (m *mysqlTransaction) countHashes(
	ctx context.Context, tgt *sqldb.Table, list []sqldb.Change, hash string,
	insert func(*sqldb.Table, []sqldb.Change) error,
) (map[string]int, error) {
	const stage = "millrace_stage"
	d, rows := dialect{}, slices.Clone(list)
	for i := range rows {
		rows[i].Row = rows[i].Key
	}
	_, err := m.ExecAll(ctx, []string{
		"DROP TEMPORARY TABLE IF EXISTS " + stage,
		"CREATE TEMPORARY TABLE " + stage + m.db.keyDefinitions(sqldb.NewKey{}) + " ENGINE=InnoDB SELECT " +
			sqldb.ColumnList(d, sqldb.ColumnsOf(list[0].Shape.Fields)) + " FROM " + d.Quote(tgt.Name) + " LIMIT 0",
	})
	if err == nil {
		err = insert(&sqldb.Table{Name: stage}, rows)
	}
	if err != nil {
		return nil, err
	}
	hashes, err := m.Query(ctx, "SELECT "+hash+" FROM "+stage)
	counts := map[string]int{}
	for _, row := range hashes {
		counts[row[0]]++
	}
	return counts, err
}
