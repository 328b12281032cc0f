package postgres

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/millrace/millrace/internal/verify/contract"
)

// Queries implements sqldb.Connector.
func (pgConnector) Queries(pool *sql.DB) (_ contract.QueryAllFunc, release func(), _ error) {
	return func(ctx context.Context, queries []contract.Query, row contract.RowFunc) error {
		return queryAll(ctx, pool, queries, row)
	}, func() {}, nil
}

// queryAll sends a sync after each query, which ends its transaction and frees its locks.
func queryAll(ctx context.Context, pool *sql.DB, queries []contract.Query, row contract.RowFunc) error {
	conn, err := pool.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Raw(func(raw any) error {
		own, ok := raw.(*stdlib.Conn)
		if !ok {
			return errors.New("the pool is not PostgreSQL's")
		}
		wire := own.Conn().PgConn().StartPipeline(ctx)
		for _, q := range queries {
			arguments := make([][]byte, len(q.Args))
			for i, arg := range q.Args {
				arguments[i] = []byte(arg)
			}
			wire.SendQueryParams(q.Text, arguments, nil, nil, nil)
			wire.SendPipelineSync()
		}
		err := wire.Flush()
		for at := 0; at < len(queries) && err == nil; at++ {
			err = receiveRows(wire, func(values [][]byte) { row(at, values) })
			if _, isRefused := errors.AsType[*pgconn.PgError](err); isRefused || err == nil {
				if err == nil {
					row(at, nil)
				}
				_, err = wire.GetResults() // the sync
			}
		}
		return cmp.Or(err, wire.Close())
	})
}

func receiveRows(wire *pgconn.Pipeline, row func([][]byte)) error {
	result, err := wire.GetResults()
	if err != nil {
		return err
	}
	reader := result.(*pgconn.ResultReader) // the driver returns this type for each query
	for reader.NextRow() {
		values := make([][]byte, len(reader.Values()))
		for i, value := range reader.Values() {
			values[i] = bytes.Clone(value)
		}
		row(values)
	}
	_, err = reader.Close()
	return err
}
