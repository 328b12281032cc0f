package herder

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/author"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// Limits of comparisons on this node (I8).
const (
	comparisonsRunning = 2
	comparisonsKept    = 20
	comparisonTime     = 24 * time.Hour
)

// Comparer compares tables with their copies. It tells at which table and row it is, and gives each table's report.
type Comparer func(ctx context.Context, in api.CompareTables, tell ComparisonEvents) error

// ComparisonEvents are called by a Comparer, from one goroutine.
type ComparisonEvents struct {
	// At tells which table is compared now, and how many of its rows were.
	At func(table string, rows func() int64)
	// Remark tells what limits the result.
	Remark func(text string)
	Report func(api.TableReport)
}

// comparison is one that runs or has run.
type comparison struct {
	out  api.Comparison
	rows func() int64
	stop context.CancelFunc
}

// comparisons are those of this node, newest last.
type comparisons struct {
	mu   sync.Mutex // guards: last, all and what is in them
	last int
	all  []*comparison

	results Results
	prover  Prover
}

// ComparisonRunner runs comparisons of tables, and keeps their results for later leaders.
type ComparisonRunner struct {
	cluster  clusterView
	kafka    *kafkaAccess
	optional optionalCluster
	// comparer points to Herder.Comparer, which the node sets after New.
	comparer *Comparer

	comparisons comparisons
}

// Compare starts a comparison, which goes on when the request has ended.
func (cr *ComparisonRunner) Compare(ctx context.Context, in api.CompareTables) (*api.Comparison, error) {
	if *cr.comparer == nil {
		return nil, fault.New(fault.Unavailable, "This node cannot compare tables")
	}
	for _, name := range []string{in.Source, in.Sink} {
		if _, err := cr.cluster.connector(name); err != nil {
			return nil, err
		}
	}
	x := &comparison{rows: func() int64 { return 0 }, out: api.Comparison{
		Asked: in, User: author.Of(ctx).GetUser(), State: "running", StartedUnixMS: time.Now().UnixMilli(),
		Remarks: []string{}, Reports: []api.TableReport{},
	}}
	run, cancel := context.WithTimeout(context.WithoutCancel(ctx), comparisonTime)
	x.stop = cancel
	if err := cr.comparisons.add(x); err != nil {
		cancel()
		return nil, err
	}
	go func() { // ends with the comparison, or with stop
		defer cancel()
		err := (*cr.comparer)(run, in, cr.comparisons.events(x))
		cr.comparisons.end(x, err, run.Err())
	}()
	return cr.Comparison(x.out.ID)
}

func (c *comparisons) add(x *comparison) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	running := 0
	for _, o := range c.all {
		if o.out.State == "running" {
			running++
		}
	}
	if running >= comparisonsRunning {
		return fault.New(fault.Conflict, "%d comparisons are already running: wait until one has ended, or stop one", running)
	}
	c.last++
	// The time keeps the ids of one leader apart from those of the next.
	x.out.ID = strconv.FormatInt(x.out.StartedUnixMS, 36) + "-" + strconv.Itoa(c.last)
	if len(c.all) >= comparisonsKept {
		oldest := slices.IndexFunc(c.all, func(o *comparison) bool { return o.out.State != "running" })
		c.results.Put(comparisonKey+c.all[oldest].out.ID, nil)
		c.all = slices.Delete(c.all, oldest, oldest+1)
	}
	c.all = append(c.all, x)
	c.store(x.now())
	return nil
}

func (c *comparisons) events(x *comparison) ComparisonEvents {
	locked := func(f func()) {
		c.mu.Lock()
		defer c.mu.Unlock()
		f()
	}
	return ComparisonEvents{
		At:     func(table string, rows func() int64) { locked(func() { x.out.Table, x.rows = table, rows }) },
		Remark: func(text string) { locked(func() { x.out.Remarks = append(x.out.Remarks, text) }) },
		Report: func(r api.TableReport) { locked(func() { x.out.Reports = append(x.out.Reports, r) }) },
	}
}

func (c *comparisons) end(x *comparison, err, stopped error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.out.Rows, x.out.Table, x.out.EndedUnixMS = 0, "", time.Now().UnixMilli()
	x.rows = func() int64 { return 0 }
	switch {
	case errors.Is(stopped, context.Canceled):
		x.out.State = "stopped"
	case err != nil:
		x.out.State, x.out.Error = "failed", err.Error()
	default:
		x.out.State = "done"
	}
	c.store(x.now())
}

// Comparisons returns all that this node knows of, newest first, without the rows that differ.
func (cr *ComparisonRunner) Comparisons() *api.Comparisons {
	cr.comparisons.mu.Lock()
	defer cr.comparisons.mu.Unlock()
	out := &api.Comparisons{Comparisons: []api.Comparison{}}
	for _, x := range slices.Backward(cr.comparisons.all) {
		c := x.now()
		for i := range c.Reports {
			c.Reports[i].Differences = []api.RowDifference{}
		}
		out.Comparisons = append(out.Comparisons, c)
	}
	return out
}

// now is a copy of the comparison as it is now.
func (x *comparison) now() api.Comparison {
	out := x.out
	out.Rows = cmp.Or(x.rows(), out.Rows)
	out.Remarks, out.Reports = slices.Clone(out.Remarks), slices.Clone(out.Reports)
	return out
}

// Comparison returns one with the rows that differ.
func (cr *ComparisonRunner) Comparison(id string) (*api.Comparison, error) {
	x, err := cr.comparisons.find(id)
	if err != nil {
		return nil, err
	}
	cr.comparisons.mu.Lock()
	defer cr.comparisons.mu.Unlock()
	out := x.now()
	return &out, nil
}

// StopComparison ends a comparison. Its finished reports stay.
func (cr *ComparisonRunner) StopComparison(id string) error {
	x, err := cr.comparisons.find(id)
	if err == nil {
		x.stop()
	}
	return err
}

func (c *comparisons) find(id string) (*comparison, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.all {
		if x.out.ID == id {
			return x, nil
		}
	}
	if term := c.results.Term(); !term.Since.IsZero() && !term.Settled {
		return nil, fault.New(fault.Unavailable, "The leader is still reading earlier comparisons; try again")
	}
	return nil, fault.New(fault.NotFound, "The cluster has no comparison %s. It keeps the last %d", id, comparisonsKept)
}
