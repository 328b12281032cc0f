package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/verify/contract"
)

// scriptIdleTime is how long the connection of Queries outlasts its last use.
const scriptIdleTime = 10 * time.Second

// Queries implements sqldb.Connector. The readers' pool runs no scripts, because a cut-over sends it
// triggers and routines, which have semicolons and cannot be prepared.
func (m mysqlConnector) Queries(*sql.DB) (_ contract.QueryAllFunc, release func(), _ error) {
	pool, err := m.pool(newSession(), func(c driver.Connector) driver.Connector { return c })
	if err != nil {
		return nil, nil, err
	}
	pool.SetConnMaxIdleTime(scriptIdleTime)
	return func(ctx context.Context, queries []contract.Query, row contract.RowFunc) error {
		return queryAll(ctx, pool, queries, row)
	}, func() { _ = pool.Close() }, nil
}

// queryAll gives no answer to the queries after a refused one, because a script ends there.
func queryAll(ctx context.Context, pool *sql.DB, queries []contract.Query, row contract.RowFunc) error {
	var texts []string
	var args []any
	var places []int
	size := 0
	for at, q := range queries {
		if !strings.Contains(q.Text, ";") { // so no text of a key or name can add a statement
			texts, places, size = append(texts, q.Text), append(places, at), size+len(q.Text)
			for _, arg := range q.Args {
				args, size = append(args, arg), size+2*len(arg)
			}
		}
		if len(texts) == 0 || size < AheadBytes && at < len(queries)-1 {
			continue
		}
		err := queryScript(ctx, pool, strings.Join(texts, ";"), args, func(nth int, values [][]byte) {
			row(places[nth], values)
		})
		if err != nil {
			return err
		}
		texts, args, places, size = nil, nil, nil, 0
	}
	return nil
}

func queryScript(ctx context.Context, pool *sql.DB, text string, args []any, row contract.RowFunc) error {
	ctx, _ = asScript(ctx)
	rows, err := pool.QueryContext(ctx, text, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for nth, more := 0, true; more; nth, more = nth+1, rows.NextResultSet() {
		names, err := rows.Columns()
		if err != nil {
			return err
		}
		for rows.Next() {
			values, into := make([][]byte, len(names)), make([]any, len(names))
			for i := range values {
				into[i] = &values[i]
			}
			if err := rows.Scan(into...); err != nil {
				return err
			}
			row(nth, values)
		}
		if err := rows.Err(); err != nil {
			return err
		}
		row(nth, nil)
	}
	return rows.Err()
}
