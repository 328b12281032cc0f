package verify

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"time"
)

// The comparison of a small table takes a few round trips and little else. A glance runs many such
// comparisons in rounds. In a round, each comparison starts anew, and gets the answers of earlier
// rounds. It stops at a read without an answer, and the round then sends these reads together.

const (
	// GlanceKeys is the largest Options.Only that suits a glance.
	GlanceKeys = lookupRows
	// glanceRounds allows for a sample, the columns of both sides, two questions about the servers, the
	// rules of expiry, the rows, and a second start after the steps have returned a new column.
	glanceRounds = 10
	// stageTimeout bounds the comparisons of one round, and separately its reads. After a timeout, the
	// unfinished tables get no result. It is shorter than the time after which a sweep counts as stuck.
	stageTimeout = 15 * time.Second
)

var (
	errUnanswered = refusal{errors.New("the glance has no answer to a read")}
	errNoGlance   = refusal{errors.New("the table needs a comparison of its own")}
)

// Glance compares n tables of less than a chunk, or few keys of each. The number of its round trips to
// SQL databases does not depend on n. Other databases get their requests concurrently.
//
// compare runs the comparison of one table, with the glimpse as Options.Glance. Glance calls it again
// in the next round if a read has had no answer yet. The result of the last call counts only if
// isAnswered is set for the table, because a comparison may overlook a failed read. A glance neither
// paces nor waits for changes.
//
// A glance can last several times stageTimeout, so it calls mayContinue between its stages. If that
// returns false, the unfinished tables get no result.
func Glance(ctx context.Context, n int, compare func(ctx context.Context, at int, glimpse *Glimpse),
	mayContinue func() bool,
) (isAnswered []bool) {
	known := newAnswers()
	defer known.close()
	isAnswered = make([]bool, n)
	open := make([]int, n)
	for at := range open {
		open[at] = at
	}
	for round := 0; ; round++ {
		stage, cancel := context.WithTimeout(ctx, stageTimeout)
		var waiting []int
		for _, at := range open {
			if stage.Err() != nil {
				break
			}
			misses, failures := known.misses, known.failures
			compare(stage, at, &Glimpse{answers: known, table: at})
			if known.misses > misses {
				waiting = append(waiting, at)
			} else {
				isAnswered[at] = known.failures == failures && stage.Err() == nil
			}
		}
		cancel()
		if len(waiting) == 0 || round == glanceRounds || !mayContinue() {
			return isAnswered
		}
		open = waiting
		known.send(ctx)
		if !mayContinue() {
			return isAnswered
		}
	}
}

// CanGlance reports whether a glance can read the table. It excludes scanners without lookups, because
// they read whole files or the rows of all shards.
func (p Place) CanGlance() bool { return p.QueryAll != nil || p.Reader != nil || p.Lookup != nil }

// glanceOnce replaces the walk in a glance. It returns nil only if the first read finds no difference.
func (c *Comparison) glanceOnce(ctx context.Context) error {
	var err error
	isComplete := false
	switch {
	case c.o.After != nil || c.o.Repaired != nil:
	case c.o.Only != nil:
		isComplete, err = c.compareOnly(ctx)
	case c.canSum():
		isComplete = c.isEqualAtOnce(ctx)
	default:
		isComplete, err = true, c.compareWhole(ctx)
	}
	if err == nil && (!isComplete || len(c.suspects) > 0) {
		return errNoGlance
	}
	return err
}

// copyThenSteps replaces both in a glance at the results of steps. The copy's read often fails because
// it has no answer yet, which must not interrupt a function's call. After such a failure, the source
// runs with a cancelled context: it requests its reads for the next round, but calls no function.
func (c *Comparison) copyThenSteps(ctx context.Context, do func(context.Context, *side) error) error {
	source, copied := c.sides[0], c.sides[1]
	err := do(ctx, copied)
	if err == nil {
		return do(ctx, source)
	}
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	_ = do(cancelled, source) // err is the cause of its failure
	return err
}

// canSum reports whether both servers can compute a checksum of the compared rows.
func (c *Comparison) canSum() bool {
	source, copied := c.sides[0], c.sides[1]
	return c.sums && source.DB != nil && source.Derived == nil && copied.DB != nil
}

// compareWhole compares all rows of both tables. It fails unless each has less than a chunk.
func (c *Comparison) compareWhole(ctx context.Context) error {
	var rows [2]map[string]*row
	err := c.both(ctx, func(ctx context.Context, s *side) (err error) {
		rows[s.at], err = s.wholeRows(ctx, c.o.ChunkRows)
		return err
	})
	if err == nil {
		err = c.markExpired(ctx, rows[0], rows[1])
	}
	if err != nil {
		return err
	}
	c.compare(rows[0], rows[1])
	for _, r := range rows[0] {
		c.rows.Add(int64(r.count()))
	}
	return nil
}

// wholeRows reads all rows, and fails for a table with limit rows or more. For scans and steps, the
// Glimpse enforces that limit.
func (s *side) wholeRows(ctx context.Context, limit int) (map[string]*row, error) {
	if s.Derived != nil {
		return s.rows(ctx, "", false)
	}
	rows, read := map[string]*row{}, 0
	add := func(values []sql.RawBytes) {
		s.collect(rows, s.row(values, false))
		read++
	}
	if s.Scan != nil {
		return rows, s.scanRows(ctx, func(values []sql.RawBytes) error { add(values); return nil })
	}
	err := s.query(ctx, s.selects(len(s.columns), "1=1")+" LIMIT "+strconv.Itoa(limit), add)
	if err == nil && read == limit {
		return nil, errNoGlance
	}
	return rows, err
}
