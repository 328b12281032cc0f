package mysqlcdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/idle"
)

// prober reads the inputs of the checks that can change without an event in the binlog. It is safe
// for concurrent use.
type prober struct {
	set  *settings
	conn *idle.Conn[*conn]
	// status is the last result of logStatus.
	status cdc.LogEnd[[]string]
}

func newProber(s *settings) *prober {
	isLost := func(_ *conn, err error) bool { return connectors.IsRetriable(err) }
	return &prober{set: s, conn: idle.NewConn(s.dial, (*conn).close, isLost)}
}

// probe returns a text that changes with the server's settings, the grants and the list of tables.
func (p *prober) probe(ctx context.Context) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	err = p.conn.Use(ctx, func(c *conn) error {
		info, _, err := p.set.inspect(ctx, c)
		if err != nil {
			return err
		}
		unlogged, err := c.unloggedReplication(ctx, info)
		if err != nil {
			return err
		}
		status, err := p.status.Get(ctx, c.logStatus)
		if err != nil {
			return err
		}
		if len(status) >= 4 {
			status = status[2:4]
		}
		tables, err := p.listTables(ctx, c)
		result = fmt.Sprint(info.variables, info.grants, unlogged, status, tables)
		return err
	})
	return result, err
}

// listTables returns the captured tables with their types, and the context table with its engine.
func (p *prober) listTables(ctx context.Context, c *conn) ([][]string, error) {
	query := "SELECT table_schema, table_name, table_type FROM information_schema.tables " +
		"WHERE table_schema NOT IN (" + systemDatabases + ")"
	t := p.set.filter.Context
	if t.Name != "" {
		query += " UNION ALL SELECT table_schema, table_name, HEX(engine) FROM information_schema.tables " +
			"WHERE table_schema=" + quoteText(t.Space) + " AND table_name=" + quoteText(t.Name)
	}
	rows, err := c.query(ctx, query)
	rows = slices.DeleteFunc(rows, func(r []string) bool {
		return !p.set.filter.table(tableID{r[0], r[1]}) && !t.Is(r[0], r[1])
	})
	slices.SortFunc(rows, slices.Compare)
	return rows, err
}

// readEnd returns the end of the binlog.
func (p *prober) readEnd(ctx context.Context) (end logPos, err error) {
	err = p.conn.Ask(ctx, func(ctx context.Context, c *conn) error {
		status, err := c.logStatus(ctx)
		if err == nil {
			p.status.Note(status)
			end, _, err = parseLogStatus(status)
		}
		return err
	})
	return end, err
}
