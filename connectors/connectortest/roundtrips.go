package connectortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit/distance"
	"github.com/millrace/millrace/internal/verify/contract"
)

// RoundTrips checks that the round trips of a table sink's batch do not depend on its number of tables.
type RoundTrips struct {
	// Server is the target's host:port. Open is that of Tables, for a task that connects to addr instead.
	Server string
	Open   func(t testing.TB, tc connectors.TaskContext, addr string) connectors.SinkTask
	// Column is that of Tables.
	Column func(t testing.TB, table, column string) []string
	// Tables is the number of tables in the larger batch.
	Tables int
	// RequestsPerTable is set for a target that needs requests for each table, which the sink must
	// send concurrently.
	RequestsPerTable int
	// WholeRows is set for a sink that takes no update without all columns.
	WholeRows bool
}

const (
	// roundTripDelay keeps an early answer from splitting a long request in two.
	roundTripDelay = 20 * time.Millisecond
	// spareRoundTrips allows for read-ahead requests, and for large requests that are split.
	spareRoundTrips = 6
)

// Run compares a batch of one table with one of all. The first batch of a task finds no owner,
// definition or statement in a cache, as after a quiet time.
func (c RoundTrips) Run(t *testing.T) {
	proxy, err := distance.Listen(c.Server)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	open := func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask { return c.Open(t, tc, proxy.Addr()) }
	r := &eventRun{
		Open: open, Column: c.Column, t: t, prefix: "trips_", clock: time.Now(),
		config: map[string]string{"schema.evolution": "evolve", contract.PipelineKey: "trips"},
	}
	r.newConnector()
	defer r.stop()
	all := make([]*sourceTable, c.Tables)
	for i := range all {
		all[i] = r.declare(fmt.Sprint("t", i), "1 id* int; 2 n int; 3 note varchar(20)")
		all[i].event(connectors.TableDescribed)
	}
	b := tripCounter{run: r, proxy: proxy}
	b.count(all, func(s *sourceTable) { s.put(0, 0, "kept") })
	proxy.SetDelay(roundTripDelay)
	var counts [2][2]distance.Count // by the number of tables, and cold or warm
	for size, tables := range [][]*sourceTable{all[:1], all} {
		r.stop()
		r.log = nil // the worker has committed its offsets
		r.start()
		for use := range counts[size] {
			id := 1 + 2*size + use
			counts[size][use] = b.count(tables, func(s *sourceTable) { c.change(s, id) })
		}
	}
	for use, name := range []string{"first", "second"} {
		one, many := counts[0][use], counts[1][use]
		t.Logf("a task's %s batch: %d round trips for one table, %d for %d", name, one.Serial, many.Serial, c.Tables)
		most := one.Serial + spareRoundTrips + c.Tables*c.RequestsPerTable/4
		if many.Serial > most {
			t.Errorf("want at most %d; the requests begin with\n%s", most, strings.Join(many.Samples, "\n"))
		}
	}
	r.expect(fmt.Sprint("t", c.Tables-1), "n", "4", "3", "4")
	r.expect(fmt.Sprint("t", c.Tables-1), "note", "kept", "new; one", "new; one")
}

// change sends an insert, a delete, and an update of the first row.
func (c RoundTrips) change(s *sourceTable, id int) {
	s.change(record.OpCreate, []any{id, id, "new; one"})
	s.remove(-id)
	if c.WholeRows {
		s.put(0, id, "kept")
	} else {
		s.put(0, id)
	}
}

// tripCounter writes whole batches.
type tripCounter struct {
	run   *eventRun
	proxy *distance.Proxy
}

func (b tripCounter) count(tables []*sourceTable, write func(*sourceTable)) distance.Count {
	var batch []record.Record
	for _, m := range b.run.hold(func() {
		for _, s := range tables {
			write(s)
		}
	}) {
		m.Headers = []record.Header{record.TextHeader("millrace.transaction", "1")} // a change of the log
		batch = append(batch, m.Record)
	}
	b.proxy.Take()
	b.run.must(b.run.task.Put(b.run.t.Context(), batch))
	if g, ok := b.run.task.(connectors.Gatherer); ok {
		g.Finish()
	}
	b.run.must(b.run.task.Flush(b.run.t.Context()))
	return b.proxy.Take()
}
