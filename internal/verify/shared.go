package verify

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/lockstep"
)

// The copies of a table need its values in different forms, as rows or as checksums. This file merges
// their reads of the same rows into one statement, which selects all of these forms.

var errUnserved = errors.New("no statement has served the read")

// selection is one comparison's read of some rows.
type selection struct {
	where string
	// order and limit are whole clauses, or empty.
	order, limit string
	expressions  []string
	each         func([]sql.RawBytes)
	// total is set instead of each. It gets the sum of the only expression.
	total *total

	err error
}

// read runs a selection, together with those of other comparisons for the same rows.
func (s *side) read(ctx context.Context, own selection) error {
	key := s.from(own.where)
	if own.limit != "" {
		key += own.order + own.limit
	}
	own.err = errUnserved
	if err := lockstep.Read(ctx, s.share, key, &own, s.serve); err != nil {
		return err
	}
	if errors.Is(own.err, errUnserved) {
		s.serve(ctx, []*selection{&own})
	}
	return own.err
}

// serve runs one statement for several selections.
func (s *side) serve(ctx context.Context, all []*selection) {
	m := merge(all)
	read := m.readTotals
	if slices.ContainsFunc(all, func(x *selection) bool { return x.total == nil }) {
		read = m.readRows
	}
	err := read(ctx, s)
	if err != nil && m.rows == 0 && len(all) > 1 {
		return // the server may refuse one copy's expression, or so many of them
	}
	for _, x := range all {
		x.err = err
	}
}

// merged has the distinct expressions of some selections.
type merged struct {
	all         []*selection
	expressions []string
	// places has the index in expressions for each expression of each selection.
	places [][]int
	order  string
	// rows counts the rows that were passed on.
	rows int
}

func merge(all []*selection) *merged {
	m, known := &merged{all: all, places: make([][]int, len(all))}, map[string]int{}
	for i, x := range all {
		m.order = cmp.Or(m.order, x.order)
		for _, e := range x.expressions {
			if _, isKnown := known[e]; !isKnown {
				known[e], m.expressions = len(m.expressions), append(m.expressions, e)
			}
			m.places[i] = append(m.places[i], known[e])
		}
	}
	return m
}

func (m *merged) statement(s *side, expressions []string) string {
	list := cmp.Or(strings.Join(expressions, ", "), "1")
	return "SELECT " + list + " FROM " + s.from(m.all[0].where) + m.order + m.all[0].limit
}

// readTotals has the server add up the rows.
func (m *merged) readTotals(ctx context.Context, s *side) error {
	from, terms := s.from(m.all[0].where), slices.Clone(m.expressions)
	if m.all[0].limit != "" {
		named := make([]string, len(terms))
		for i, e := range m.expressions {
			terms[i] = "h" + strconv.Itoa(i)
			named[i] = e + " AS " + terms[i]
		}
		from = "(" + m.statement(s, named) + ") hashes"
	}
	for i := range terms {
		terms[i] = "coalesce(sum(" + terms[i] + "),0)"
	}
	return s.query(ctx, "SELECT count(*), "+strings.Join(terms, ", ")+" FROM "+from, func(v []sql.RawBytes) {
		for i, x := range m.all {
			*x.total = total{string(v[0]), string(v[1+m.places[i][0]])}
		}
	})
}

// readRows passes each row on, and adds up the totals itself.
func (m *merged) readRows(ctx context.Context, s *side) error {
	sums := make([]big.Int, len(m.all))
	var values []sql.RawBytes
	var term big.Int
	var invalid error
	err := s.query(ctx, m.statement(s, m.expressions), func(selected []sql.RawBytes) {
		m.rows++
		for i, x := range m.all {
			values = values[:0]
			for _, at := range m.places[i] {
				values = append(values, selected[at])
			}
			if x.total == nil {
				x.each(values)
				continue
			}
			n, err := strconv.ParseUint(string(values[0]), 10, 64)
			sums[i].Add(&sums[i], term.SetUint64(n))
			invalid = cmp.Or(invalid, err)
		}
	})
	for i, x := range m.all {
		if x.total != nil {
			*x.total = total{strconv.Itoa(m.rows), sums[i].String()}
		}
	}
	return cmp.Or(err, invalid)
}

// walkStyle says how comparisons cut the source into chunks. If their styles differ, all use byRange.
type walkStyle int

const (
	// byLimit reads the next rows in the order of the key.
	byLimit walkStyle = iota
	// asWhole tries one checksum for the whole table, and is byRange otherwise.
	asWhole
	// byRange finds a chunk's last key first.
	byRange
)

// beginWalk agrees on c.style with the comparisons that share the source.
func (c *Comparison) beginWalk(ctx context.Context, own walkStyle) error {
	c.style = own
	c.o.Share.Begin(0)
	defer c.o.Share.Advance(int(c.o.RowsBefore))
	return lockstep.Read(ctx, c.o.Share, "style", &c.style, func(_ context.Context, all []*walkStyle) {
		if slices.ContainsFunc(all, func(other *walkStyle) bool { return *other != own }) {
			for _, style := range all {
				*style = byRange
			}
		}
	})
}

// endWalk ends the shared reads.
func (c *Comparison) endWalk() {
	c.style = byLimit
	c.o.Share.Leave()
}

// nextChunk selects the n rows after a key. The caller adds the expressions. isLast takes the number of
// rows that were read.
func (c *Comparison) nextChunk(ctx context.Context, s *side, after []string, n int,
) (chunk selection, isLast func(read int) bool, err error) {
	chunk.where = s.span(after, nil)
	if s.keys == 0 {
		return chunk, func(int) bool { return true }, nil
	}
	chunk.order = " ORDER BY " + s.order()
	if c.style == byLimit || s.share == nil {
		chunk.limit = " LIMIT " + strconv.Itoa(n)
		return chunk, func(read int) bool { return read < n }, nil
	}
	last, err := s.nth(ctx, chunk.where, n)
	if last != nil {
		chunk.where = s.span(after, last.position())
	}
	return chunk, func(int) bool { return last == nil }, err
}

// isEqualAtOnce compares a table of less than a chunk with one statement on each side. After false, the
// ordinary walk finds the differences, or reports the error.
func (c *Comparison) isEqualAtOnce(ctx context.Context) bool {
	var totals [2]total
	err := c.both(ctx, func(ctx context.Context, s *side) error {
		return s.read(ctx, selection{
			where: s.span(nil, nil), limit: " LIMIT " + strconv.Itoa(c.o.ChunkRows),
			expressions: []string{s.rowHash()}, total: &totals[s.at],
		})
	})
	rows, _ := strconv.Atoi(totals[0].rows) // it is empty only after an error
	if err != nil || totals[0] != totals[1] || rows >= c.o.ChunkRows {
		return false
	}
	c.rows.Add(int64(rows))
	return true
}

// scanShared is Scan, together with the other comparisons of the table.
func (s *side) scanShared(ctx context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error,
) error {
	type item struct {
		isRow   bool
		columns []connectors.ScannedColumn
		values  [][]byte
	}
	scan := func(ctx context.Context, each func(item) error) error {
		return s.Scan(ctx, func(list []connectors.ScannedColumn) error { return each(item{columns: list}) },
			func(values [][]byte) error { return each(item{isRow: true, values: values}) })
	}
	return lockstep.Stream(ctx, s.share, fmt.Sprint("scan ", s.Place), scan, func(it item) error {
		if it.isRow {
			return row(it.values)
		}
		return columns(it.columns)
	})
}
