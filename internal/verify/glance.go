package verify

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/verify/contract"
)

// The comparison of a small table takes a few round trips and little else. A glance runs many such
// comparisons in rounds. In a round, each comparison starts anew, and gets the answers of earlier
// rounds. It stops at a query without an answer, and the round then sends these queries together.

const (
	// GlanceKeys is the largest Options.Only that suits a glance.
	GlanceKeys = lookupRows
	// glanceRounds allows for the columns of both sides, two questions about the servers, and the rows.
	glanceRounds = 6
	// glanceBytes bounds the answers in memory (I8). Further tables get no result.
	glanceBytes = 32 << 20
	// glanceTimeout keeps a locked table from holding up the others.
	glanceTimeout = 30 * time.Second
)

var (
	errUnanswered = refusal{errors.New("the glance has no answer to a query")}
	errNoGlance   = refusal{errors.New("the table needs a comparison of its own")}
)

// Glance compares tables of less than a chunk, or few keys of each, in a number of round trips that
// does not depend on the number of tables. It returns a report for each table that it has found
// equal, and nil for the others, which need a Run. It neither paces nor waits for changes.
func Glance(ctx context.Context, list []Options) []*Report {
	ctx, cancel := context.WithTimeout(ctx, glanceTimeout)
	defer cancel()
	g := &glance{answers: map[question]*answer{}}
	reports, isOpen := make([]*Report, len(list)), make([]bool, len(list))
	for i, o := range list {
		isOpen[i] = o.Source.CanGlance() && o.Copy.CanGlance() && o.After == nil && o.Repaired == nil
	}
	for round := 0; ctx.Err() == nil; round++ {
		for i, o := range list {
			if isOpen[i] {
				reports[i], isOpen[i] = g.rehearse(ctx, o)
			}
		}
		if len(g.unsent) == 0 || round == glanceRounds {
			break
		}
		g.send(ctx)
	}
	return reports
}

// CanGlance reports whether Glance can read the table.
func (p Place) CanGlance() bool { return p.QueryAll != nil && p.Derived == nil && p.Expiry == nil }

// glance has the queries of all rounds.
type glance struct {
	mu      sync.Mutex // guards: all below, because a comparison reads both sides at once
	answers map[question]*answer
	unsent  map[*sql.DB]*request
	// misses counts the queries that had no answer yet, and bytes the size of all answers.
	misses, bytes int
}

// question identifies a query with its arguments.
type question struct {
	db   *sql.DB
	text string
}

type answer struct {
	rows               [][][]byte
	isSent, isComplete bool
	isCut              bool
}

// request has the queries of a round for one database.
type request struct {
	queryAll contract.QueryAllFunc
	queries  []contract.Query
	answers  []*answer
}

// rehearse runs a comparison on the answers so far. isOpen means that it waits for further ones.
func (g *glance) rehearse(ctx context.Context, o Options) (equal *Report, isOpen bool) {
	o.Source.glance, o.Copy.glance = g, g
	o.Pace, o.RowsPerSecond, o.Mark, o.Reached = nil, 0, nil, nil
	o.Share, o.SourceReads = nil, nil
	before := g.misses
	report, err := New(o).Run(ctx)
	if err != nil {
		return nil, g.misses > before
	}
	return report, false
}

// glanceOnce replaces the walk in a glance. It returns nil only if the first read finds no difference.
func (c *Comparison) glanceOnce(ctx context.Context) error {
	isEqual := false
	if c.o.Only != nil {
		done, err := c.compareOnly(ctx)
		isEqual = done && err == nil && len(c.suspects) == 0 && c.kept == keptRows{}
	} else if c.sums && c.o.Small {
		isEqual = c.isEqualAtOnce(ctx)
	}
	if !isEqual {
		return errNoGlance
	}
	return nil
}

// query passes on the rows of an answered query. It notes a new query for the end of the round.
func (g *glance) query(p Place, q contract.Query, each func([]sql.RawBytes)) error {
	rows, err := g.lookUp(p, q)
	for _, values := range rows {
		raw := make([]sql.RawBytes, len(values))
		for i, value := range values {
			raw[i] = value
		}
		each(raw)
	}
	return err
}

func (g *glance) lookUp(p Place, q contract.Query) ([][][]byte, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	id := question{p.DB, fmt.Sprintf("%q%s", q.Args, q.Text)}
	a := g.answers[id]
	if a == nil {
		a = &answer{}
		g.answers[id] = a
		if g.unsent == nil {
			g.unsent = map[*sql.DB]*request{}
		}
		if g.unsent[p.DB] == nil {
			g.unsent[p.DB] = &request{queryAll: p.QueryAll}
		}
		r := g.unsent[p.DB]
		r.queries, r.answers = append(r.queries, q), append(r.answers, a)
	}
	if !a.isSent {
		g.misses++
	}
	if !a.isComplete {
		return nil, errUnanswered
	}
	return a.rows, nil
}

// send asks all databases at once. The comparison of a table without an answer reports the error later.
func (g *glance) send(ctx context.Context) {
	var running sync.WaitGroup
	for _, r := range g.unsent {
		running.Go(func() {
			_ = r.queryAll(ctx, r.queries, func(at int, values [][]byte) { g.receive(r.answers[at], values) })
			for _, a := range r.answers {
				a.isSent = true
			}
		})
	}
	running.Wait()
	g.unsent = nil
}

func (g *glance) receive(a *answer, values [][]byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	const valueOverhead = 24
	for _, value := range values {
		g.bytes += valueOverhead + len(value)
	}
	switch {
	case values == nil:
		a.isComplete = !a.isCut
	case g.bytes > glanceBytes:
		a.isCut, a.rows = true, nil
	default:
		a.rows = append(a.rows, values)
	}
}
