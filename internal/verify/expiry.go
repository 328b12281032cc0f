package verify

import (
	"bytes"
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/verify/contract"
)

// expiry tells which of the source's rows the copy may have removed by their age.
type expiry struct {
	*contract.Expiry
	copy Place
	// places has the index of each of Columns among the source's, or -1 if fixed has its value.
	places []int
	fixed  [][]byte
}

// readExpiry gets the copy's rules, and leaves out the columns whose values expire.
func (c *Comparison) readExpiry(ctx context.Context) error {
	copied := c.sides[1]
	if copied.Expiry == nil || c.o.Strict {
		return nil
	}
	var known []string
	for _, column := range copied.columns {
		known = append(known, column.Name)
	}
	for _, f := range copied.Filters {
		known = append(known, f.Column)
	}
	rules, err := copied.Expiry(ctx, known)
	if err != nil || rules == nil {
		return copied.readerError(err)
	}
	for _, name := range rules.Cleared {
		if at := copied.indexOf(name); at >= copied.keys {
			c.report.NotCompared = append(c.report.NotCompared, name)
			for _, s := range c.sides {
				s.columns, s.pairs = slices.Delete(s.columns, at, at+1), slices.Delete(s.pairs, at, at+1)
			}
		}
	}
	if rules.Expired != nil {
		c.sides[0].expiry = newExpiry(rules, copied)
	}
	return nil
}

func (s *side) indexOf(name string) int {
	return slices.IndexFunc(s.columns, func(c *column) bool { return c.Name == name })
}

func newExpiry(rules *contract.Expiry, copied *side) *expiry {
	e := &expiry{Expiry: rules, copy: copied.Place, fixed: make([][]byte, len(rules.Columns))}
	for i, name := range rules.Columns {
		e.places = append(e.places, copied.indexOf(name))
		for _, f := range copied.Filters {
			if strings.EqualFold(f.Column, name) && f.Value != nil {
				e.fixed[i] = []byte(*f.Value)
			}
		}
	}
	return e
}

// valuesOf copies the values that the rules read from a whole row of the source.
func (e *expiry) valuesOf(row []sql.RawBytes) [][]byte {
	values := slices.Clone(e.fixed)
	for i, at := range e.places {
		if at >= 0 {
			values[i] = bytes.Clone(row[at])
		}
	}
	return values
}

// expiryQueue sets row.expired, with one request to the copy for many rows.
type expiryQueue struct {
	// expiry is nil if no rows expire.
	expiry *expiry
	// done, if set, gets each row afterwards.
	done func(*row)
	rows []*row
	err  error
}

func (q *expiryQueue) add(ctx context.Context, r *row) {
	q.rows = append(q.rows, r)
	if len(q.rows) == lookupRows {
		q.err = q.flush(ctx)
	}
}

// flush handles the waiting rows, and returns the queue's first error.
func (q *expiryQueue) flush(ctx context.Context) error {
	rows := q.rows
	q.rows = nil
	if q.err != nil || len(rows) == 0 {
		return q.err
	}
	if q.expiry != nil {
		values := make([][][]byte, len(rows))
		for i, r := range rows {
			values[i], r.expiryValues = r.expiryValues, nil
		}
		expired, err := q.expiry.Expired(ctx, values)
		if err != nil {
			return q.expiry.copy.readerError(err)
		}
		for _, i := range expired {
			rows[i].expired = true
		}
	}
	if q.done != nil {
		for _, r := range rows {
			q.done(r)
		}
	}
	return nil
}

// markExpired sets row.expired for the source's rows that the copy lacks.
func (c *Comparison) markExpired(ctx context.Context, source, copied map[string]*row) error {
	q := expiryQueue{expiry: c.sides[0].expiry}
	if q.expiry == nil {
		return nil
	}
	for k, r := range source {
		if r.expiryValues != nil && r.count() > copied[k].count() {
			q.add(ctx, r)
		}
	}
	return q.flush(ctx)
}
