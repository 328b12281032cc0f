package lake

import (
	"context"
	"database/sql/driver"
	"time"
)

const (
	// lockSeconds is how long a frozen worker can lock a table's row in the catalog. The library
	// writes its files before the transaction, so a running worker pauses only for a round trip.
	lockSeconds = "5"
	// idleSeconds keeps a MySQL session until an idle sink's next check.
	idleSeconds = "60"
)

// timeoutConnector makes MySQL sessions that lower wait_timeout during a writing transaction,
// because MySQL has no timeout for idle transactions.
type timeoutConnector struct{ driver.Connector }

// mysqlConn has the driver's methods that database/sql looks for.
type mysqlConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

func (c timeoutConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if full, ok := conn.(mysqlConn); ok {
		return timeoutConn{full}, err
	}
	return conn, err
}

type timeoutConn struct{ mysqlConn }

func (c timeoutConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	if options.ReadOnly {
		return c.mysqlConn.BeginTx(ctx, options)
	}
	if _, err := c.ExecContext(ctx, "SET wait_timeout="+lockSeconds, nil); err != nil {
		return nil, err
	}
	tx, err := c.mysqlConn.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	return timeoutTx{tx, c}, nil
}

// timeoutTx restores the timeout after a commit. After a rollback, the session expires early, and
// the pool replaces it.
type timeoutTx struct {
	driver.Tx
	conn driver.ExecerContext
}

func (t timeoutTx) Commit() error {
	if err := t.Tx.Commit(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, _ = t.conn.ExecContext(ctx, "SET wait_timeout="+idleSeconds, nil)
	return nil
}
