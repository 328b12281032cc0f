package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestRoundTrips(t *testing.T) {
	for _, purpose := range []string{"", "analytics"} {
		t.Run("for="+purpose, func(t *testing.T) {
			db := testkit.ClickHouseCurrent(t).Database(t)
			k := kitchen{rows: db.Query}
			connectortest.RoundTrips{
				Server: db.Addr, Column: k.column, Tables: 64,
				RequestsPerTable: 3, // two inserts, and the read for the partial row
				Open: func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask {
					maps.Copy(tc.Config, configOf(db.Loader(), addr))
					if purpose != "" {
						tc.Config[tables.Purpose] = purpose
					}
					s := &task{}
					must(t, s.Open(t.Context(), tc))
					return s
				},
			}.Run(t)
		})
	}
}

// crowded refuses an insert while another one runs, as a server does with a limit for the user.
type crowded struct {
	server
	running atomic.Int32
}

func (c *crowded) insert(ctx context.Context, q, token string, block []byte) error {
	defer c.running.Add(-1)
	if c.running.Add(1) > 1 {
		return connectors.Retriable(errors.New("too many simultaneous queries"))
	}
	return c.server.insert(ctx, q, token, block)
}

// Retries use fewer lanes until the server takes the batch, and append no row twice.
func TestLanesFollowTheServersLimit(t *testing.T) {
	k := inProcess(t)
	k.serve = &crowded{server: k.serve}
	s := k.sink(t, connectors.TaskContext{}, keyMode, "insert", "errors.tolerance", "all", "table.merge.enabled", "true")
	var events []*record.ChangeEvent
	for i := range lanesMax {
		events = append(events, event(shop(fmt.Sprint("t", i), "id bigint"), record.OpCreate, record.Int(1)))
	}
	err := put(t, s, 0, 0, events...)
	for retries := 0; retries < 5 && connectors.IsRetriable(err); retries++ {
		err = put(t, s, 0, 0, events...)
	}
	must(t, err)
	if got := k.rows(t, "SELECT count() FROM merge(currentDatabase(), '^t')"); got[0] != fmt.Sprint(lanesMax) {
		t.Errorf("the tables have %s rows, want one each", got)
	}
}
