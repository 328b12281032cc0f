package verify

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	// glanceBytes bounds the answers in memory (I8). Further tables get no result.
	glanceBytes = 32 << 20
	// glanceRequests bounds the concurrent requests to servers that need one for each table.
	glanceRequests = 16
)

// answers has the reads of all rounds of a glance.
type answers struct {
	mu    sync.Mutex // guards: all below, because a comparison reads both sides at once
	known map[question]*answer
	// misses counts unsent reads. failures counts failed or truncated reads.
	misses, failures int
	// bytes is the size of all answers.
	bytes int
	// queries, selections and requests are the reads that the next round sends.
	queries    map[*sql.DB]*queryList
	selections map[RowSource]*selectionList
	requests   []func(context.Context)
	readers    map[RowSource]contract.RowReader
}

// question identifies a read. The comparisons share the reads that have the same server.
type question struct {
	server any
	text   string
}

// answer has the result of a read. Its fields do not change after isSent is set.
type answer struct {
	isSent, isComplete bool
	// isCut means that rows were discarded.
	isCut bool
	rows  [][][]byte
	// value is the rest of the result, of a type that depends on the question.
	value any
}

// queryList has the queries of a round for one database.
type queryList struct {
	queryAll contract.QueryAllFunc
	queries  []contract.Query
	answers  []*answer
}

// selectionList has the reads of a round for the connector of one source.
type selectionList struct {
	selections []contract.Selection
	answers    []*answer
}

// RowSource opens the reader of the rows that pass through steps. Its values must be comparable.
type RowSource interface {
	OpenRows(ctx context.Context) (contract.RowReader, error)
}

func newAnswers() *answers {
	return &answers{
		known: map[question]*answer{}, queries: map[*sql.DB]*queryList{},
		selections: map[RowSource]*selectionList{}, readers: map[RowSource]contract.RowReader{},
	}
}

func (g *answers) close() {
	for _, r := range g.readers {
		r.Close()
	}
}

// ask returns the answer to a question. For a new question, it calls enqueue while it holds the lock.
func (g *answers) ask(q question, enqueue func(*answer)) (*answer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.known[q]
	if a == nil {
		a = &answer{}
		g.known[q] = a
		enqueue(a)
	}
	switch {
	case !a.isSent:
		g.misses++
		return nil, errUnanswered
	case !a.isComplete || a.isCut:
		g.failures++
		return nil, errUnanswered
	}
	return a, nil
}

// querySQL passes on the rows of a query.
func (g *answers) querySQL(p Place, q contract.Query, each func([]sql.RawBytes)) error {
	a, err := g.ask(question{p.DB, fmt.Sprintf("%q%s", q.Args, q.Text)}, func(a *answer) {
		if g.queries[p.DB] == nil {
			g.queries[p.DB] = &queryList{queryAll: p.QueryAll}
		}
		list := g.queries[p.DB]
		list.queries, list.answers = append(list.queries, q), append(list.answers, a)
	})
	if err != nil {
		return err
	}
	for _, values := range a.rows {
		raw := make([]sql.RawBytes, len(values))
		for i, value := range values {
			raw[i] = value
		}
		each(raw)
	}
	return nil
}

// firstRecords returns at most s.BatchRows records of a source.
func (g *answers) firstRecords(source RowSource, s contract.Selection) ([]record.Record, error) {
	text := fmt.Sprintf("%q %q %q %q %d", s.Schema, s.Table, s.Where, s.Keys.Values, s.BatchRows)
	a, err := g.ask(question{source, text}, func(a *answer) {
		if g.selections[source] == nil {
			g.selections[source] = &selectionList{}
		}
		list := g.selections[source]
		list.selections, list.answers = append(list.selections, s), append(list.answers, a)
	})
	if err != nil {
		return nil, err
	}
	return a.value.([]record.Record), nil
}

// request returns the answer to q. For a new question, it queues fetch for the end of the round.
func (g *answers) request(q question, fetch func(context.Context, *answer) error) (*answer, error) {
	return g.ask(q, func(a *answer) {
		g.requests = append(g.requests, func(ctx context.Context) {
			a.isComplete = fetch(ctx, a) == nil
			a.isSent = true
		})
	})
}

// addRow keeps a row, and reports whether there was room for it.
func (g *answers) addRow(a *answer, values [][]byte) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	const valueOverhead = 24
	for _, value := range values {
		g.bytes += valueOverhead + len(value)
	}
	if g.bytes > glanceBytes {
		a.isCut, a.rows = true, nil
		return false
	}
	a.rows = append(a.rows, values)
	return true
}

// send asks all servers at once. It ignores errors: the comparison of a table without an answer
// reports them later.
func (g *answers) send(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stageTimeout)
	defer cancel()
	var lists, requests errgroup.Group
	requests.SetLimit(glanceRequests)
	bytesPerSource := (glanceBytes - g.bytes) / max(len(g.selections), 1)
	for _, list := range g.queries {
		lists.Go(catchPanic(func() { g.sendQueries(ctx, list) }))
	}
	for source, list := range g.selections {
		lists.Go(catchPanic(func() { g.sendSelections(ctx, source, list, bytesPerSource) }))
	}
	for _, send := range g.requests {
		requests.Go(catchPanic(func() { send(ctx) }))
	}
	if err := errors.Join(requests.Wait(), lists.Wait()); err != nil {
		panic(err) // the caller's goroutine has the guard (I9)
	}
	clear(g.queries)
	clear(g.selections)
	g.requests = nil
}

// catchPanic returns a function whose only error is a panic of work.
func catchPanic(work func()) func() error {
	return func() (err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%v\n%s", cause, debug.Stack())
			}
		}()
		work()
		return nil
	}
}

func (g *answers) sendQueries(ctx context.Context, list *queryList) {
	_ = list.queryAll(ctx, list.queries, func(at int, values [][]byte) {
		if values == nil {
			list.answers[at].isComplete = true
		} else {
			g.addRow(list.answers[at], values)
		}
	})
	markSent(list.answers)
}

func (g *answers) sendSelections(ctx context.Context, source RowSource, list *selectionList, bytesMax int) {
	defer markSent(list.answers)
	reader, ok := g.readerOf(ctx, source).(contract.FirstRowsReader)
	if !ok {
		return
	}
	bytes, _ := reader.ReadFirstRows(ctx, list.selections, bytesMax, func(at int, records []record.Record) {
		list.answers[at].value, list.answers[at].isComplete = records, true
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytes += bytes
}

// readerOf returns the reader that serves all rounds, or nil if it cannot be opened.
func (g *answers) readerOf(ctx context.Context, source RowSource) contract.RowReader {
	g.mu.Lock()
	reader := g.readers[source]
	g.mu.Unlock()
	if reader != nil {
		return reader
	}
	reader, err := source.OpenRows(ctx)
	if err != nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.readers[source] = reader
	return reader
}

func markSent(list []*answer) {
	for _, a := range list {
		a.isSent = true
	}
}
