// Package connectorcheck is millrace verify table: it compares the tables of one source with the
// copies of one sink, each a connector or a URL. The command line and the leader both use it.
//
// Package pairing finds the copies. This package chooses the tables (choose.go), tells when a
// change must have arrived (progress.go), and traces the cluster's topics (wiring.go) to learn
// which rows a repair may delete (owners.go).
package connectorcheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/erase"
)

// Request says which tables to compare, and how.
type Request struct {
	// Source and Sink are names of connectors, or URLs of databases.
	Source, Sink string
	// Tables are the source tables. Empty: all tables that the source connector captures.
	Tables []string
	// SinkTable names the copy if the configs do not. It needs exactly one table.
	SinkTable string
	// Except lists columns to ignore.
	Except []string
	Repair bool
	// Options apply to each table. The comparison sets Skip, Mark and all that pairing.Pair.Options
	// sets.
	Options verify.Options
}

// Connectors gives access to a cluster's connectors.
type Connectors interface {
	Get(ctx context.Context, name string) (*api.ConnectorInfo, error)
	Progress(ctx context.Context, name string) (*api.Progress, error)
	Offsets(ctx context.Context, name string) (*api.Offsets, error)
	Signal(ctx context.Context, name string, s api.Signal) error
}

// Cluster is the cluster that runs the connectors.
type Cluster struct {
	API Connectors
	// Admin connects to the cluster's brokers. The comparison closes the connection.
	Admin func(ctx context.Context) (*kafka.Admin, error)
	// Remark receives one line for each circumstance that limits the result.
	Remark func(text string)
}

func (c *Cluster) warn(format string, args ...any) { c.Remark(fmt.Sprintf(format, args...)) }

// Comparison holds the pairs of tables of a request, and the connections to their databases.
type Comparison struct {
	request Request
	pairs   []*tablePair
	// leftOut names the tables that were asked for, but have no pair.
	leftOut error
	open    []func()
}

// Open connects to both databases and finds the copy of each table. The caller closes the result.
func (c *Cluster) Open(ctx context.Context, r Request) (*Comparison, error) {
	x := &Comparison{request: r}
	if err := c.tablePairs(ctx, x); err != nil {
		x.Close()
		return nil, err
	}
	return x, nil
}

// Close closes the connections.
func (c *Comparison) Close() {
	for _, closeOne := range c.open {
		closeOne()
	}
}

// Events tell the caller of Run about its progress. Run calls them from its own goroutine.
type Events struct {
	// At announces the next table. Any goroutine may call rows, which counts the compared rows.
	At func(table string, rows func() int64)
	// Report delivers the result of a table, which is partial if the comparison was interrupted.
	Report func(*verify.Report)
}

// Run compares one table after the other, and may be called again. It continues after a table that
// cannot be compared, and returns the reasons in unfit. Any other error ends the run.
func (c *Comparison) Run(ctx context.Context, tell Events) (unfit, err error) {
	unfit = c.leftOut
	for _, p := range c.pairs {
		work := c.prepare(p)
		tell.At(p.Source.Table, work.Progress)
		r, err := work.Run(ctx)
		if err == nil && c.request.Repair {
			err = work.Repair(ctx, p.ask, erase.Rows, p.keeps)
		}
		if r.Rows > 0 || err == nil {
			tell.Report(r)
		}
		if err != nil && !errors.As(err, new(*verify.TableError)) {
			return unfit, err
		}
		unfit = errors.Join(unfit, err)
	}
	return unfit, nil
}

func (c *Comparison) prepare(p *tablePair) *verify.Comparison {
	o := c.request.Options
	o.Mark = p.mark
	o.Skip = func(column string) bool {
		excepted := slices.ContainsFunc(c.request.Except, func(s string) bool { return strings.EqualFold(s, column) })
		return excepted && !slices.Contains(p.Key(), column) // the key still finds the rows
	}
	return verify.New(p.Options(o))
}
