package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// A script is several statements in one request. The driver can allow scripts only for a whole
// session, in which a semicolon in a type, default or expression from a source could then start a
// statement. So scriptConn lets only the text of a script reach the server in that way. It has the
// server prepare any other text with a semicolon, and a prepared statement is always a single one.

// script is the value of a context whose statement has only fixed text, quoted names and the
// literals of appendLiteral.
type script struct {
	// found receives the number of rows that each statement has found.
	found []int64
}

type scriptKey struct{}

// asScript marks the statement of a context as a script.
func asScript(ctx context.Context) (context.Context, *script) {
	s := &script{}
	return context.WithValue(ctx, scriptKey{}, s), s
}

// driverConn has the methods of the driver's connections that database/sql uses.
type driverConn interface {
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

// scriptConnector makes connections of the type scriptConn.
type scriptConnector struct{ driver.Connector }

func (c scriptConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	full, ok := conn.(driverConn)
	if !ok {
		return nil, errors.Join(errors.New("cannot use this version of MySQL's driver; build with the version in "+
			"Millrace's go.mod"), conn.Close())
	}
	return scriptConn{full}, nil
}

// scriptConn is a connection on which only scripts can have several statements.
type scriptConn struct{ driverConn }

func (c scriptConn) ExecContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Result, error) {
	s, isScript := ctx.Value(scriptKey{}).(*script)
	if !isScript && strings.Contains(text, ";") {
		return nil, driver.ErrSkip // database/sql then prepares it
	}
	result, err := c.driverConn.ExecContext(ctx, text, args)
	if all, ok := result.(mysql.Result); ok && isScript && err == nil {
		s.found = append(s.found, all.AllRowsAffected()...)
	}
	return result, err
}

func (c scriptConn) QueryContext(ctx context.Context, text string, args []driver.NamedValue) (driver.Rows, error) {
	if ctx.Value(scriptKey{}) == nil && strings.Contains(text, ";") {
		return nil, driver.ErrSkip
	}
	return c.driverConn.QueryContext(ctx, text, args)
}

// execer is a transaction or a connection.
type execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// probeScripts finds out whether the server runs scripts. Some proxies and other servers do not.
func (m *mysqlDatabase) probeScripts(ctx context.Context) error {
	ctx, s := asScript(ctx)
	_, err := m.db.ExecContext(ctx, "DO 0; DO 0")
	m.runsScripts = err == nil && len(s.found) == 2
	if err != nil && m.Judge(err) == sqldb.Passing {
		return err
	}
	return nil
}

// runScript runs statements in order until one fails, with a request for each AheadBytes. It returns
// the number of rows that each has found. The statements must be fit for a script.
func (m *mysqlDatabase) runScript(ctx context.Context, on execer, statements []string) ([]int64, error) {
	ctx, s := asScript(ctx)
	for rest := statements; len(rest) > 0; {
		n, size := 1, len(rest[0])
		for m.runsScripts && n < len(rest) && size+len(rest[n]) < AheadBytes {
			n, size = n+1, size+len(rest[n])+1
		}
		if _, err := on.ExecContext(ctx, strings.Join(rest[:n], ";")); err != nil {
			return nil, err
		}
		rest = rest[n:]
	}
	if len(s.found) != len(statements) {
		return nil, errors.New("the server has not answered each statement of a request")
	}
	return s.found, nil
}
