package sink

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// rowsFor returns the row (1, v) for each of the tables lake.t0, lake.t1 and so on.
func rowsFor(count int, v string) (events []*record.ChangeEvent) {
	for i := range count {
		tab := source("id int", "v text")
		tab.Database, tab.Name = "lake", fmt.Sprint("t", i)
		events = append(events, created(tab, record.Int(1), text(v)))
	}
	return events
}

func checkValues(t *testing.T, k *task, name string, want ...string) {
	t.Helper()
	if got := columnIn(k)(t, name, "v"); !slices.Equal(got, want) {
		t.Errorf("table %s holds %q, want %q", name, got, want)
	}
}

// openBehind opens a task whose requests to the catalog go to a handler.
func openBehind(t *testing.T, r *icetest.REST, handler http.HandlerFunc) *task {
	front := httptest.NewServer(handler)
	t.Cleanup(front.Close)
	return open(t, r, CatalogURI, front.URL)
}

// commitCounter counts the commits in flight. It holds them until requestsAtOnce have met.
type commitCounter struct {
	catalog http.Handler
	met     context.Context //nolint:containedctx // it also ends the wait of a failing test
	meet    func()

	mu             sync.Mutex // guards: inFlight, most
	inFlight, most int
}

func newCommitCounter(t *testing.T, catalog http.Handler) *commitCounter {
	met, meet := context.WithDeadline(t.Context(), testkit.Deadline(30*time.Second))
	t.Cleanup(meet)
	return &commitCounter{catalog: catalog, met: met, meet: meet}
}

func (c *commitCounter) add(n int) (most int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight += n
	c.most = max(c.most, c.inFlight)
	return c.most
}

func (c *commitCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost {
		if c.add(1) >= requestsAtOnce {
			c.meet()
		}
		<-c.met.Done()
		c.add(-1)
	}
	c.catalog.ServeHTTP(w, r)
}

func TestLargeCommitLeavesSmallOnesConcurrent(t *testing.T) {
	t.Parallel()
	const count = 2 * requestsAtOnce
	r := icetest.NewREST(t)
	mustWrite(t, open(t, r), 0, rowsFor(count, "a")...)
	commits, events := newCommitCounter(t, r), rowsFor(count, "b")
	events[0].After[1] = text(strings.Repeat("b", 2*smallCommitBytes))
	mustWrite(t, openBehind(t, r, commits.ServeHTTP), count, events...)
	if most := commits.add(0); most < requestsAtOnce || most > requestsAtOnce+1 {
		t.Errorf("%d commits were in flight, want %d small ones and at most one more", most, requestsAtOnce)
	}
}

// The worker repeats a Flush after an outage. The fenced table must not get that second chance.
func TestOutageOfOneTableDoesNotHideFencingOfAnother(t *testing.T) {
	t.Parallel()
	r := icetest.NewREST(t)
	outage, begin := context.WithCancel(t.Context())
	failed, fail := context.WithCancel(t.Context())
	defer fail()
	former := openBehind(t, r, func(w http.ResponseWriter, q *http.Request) {
		switch name := path.Base(q.URL.Path); {
		case outage.Err() != nil && name == "t0":
			http.Error(w, "busy", http.StatusServiceUnavailable)
			if q.Method == http.MethodGet { // the commit ends when it cannot load the table either
				fail()
			}
			return
		case outage.Err() != nil && name == "t1":
			<-failed.Done()
		}
		r.ServeHTTP(w, q)
	})
	mustWrite(t, former, 0, rowsFor(3, "a")...)
	newer := open(t, r)
	newer.tc.Epoch++
	mustWrite(t, newer, 4, rowsFor(2, "newer")[1])
	begin()
	err := write(t, former, 3, rowsFor(3, "former")...)
	if !errors.Is(err, lake.ErrFenced) || connectors.IsRetriable(err) {
		t.Errorf("got %v, want the error of the fenced table", err)
	}
	checkValues(t, newer, "t0", "a")
	checkValues(t, newer, "t1", "newer")
	checkValues(t, newer, "t2", "former")
}
