package verify

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Glimpse connects one table's comparison to a glance. The comparison's reads return the glance's
// stored answers instead of asking the servers.
type Glimpse struct {
	answers *answers
	table   int
}

// tableSide replaces question.server for reads that no other comparison can share.
type tableSide struct {
	table int
	side  string
}

// adapt returns options whose reads go through the glance, without a pace.
func (g *Glimpse) adapt(o Options) Options {
	o.Source, o.Copy = g.placeOf(o.Source, "source", o), g.placeOf(o.Copy, "copy", o)
	o.Pace, o.RowsPerSecond, o.Share, o.SourceReads = nil, 0, nil, nil
	return o
}

func (g *Glimpse) placeOf(p Place, side string, o Options) Place {
	own := glancedPlace{answers: g.answers, server: tableSide{g.table, side}, direct: p}
	p.glance = g.answers
	if p.Reader != nil {
		p.Reader = own
	}
	if p.Scan != nil {
		limit := o.ChunkRows
		if o.Only != nil { // the scan only describes the table
			limit = 0
		}
		p.Scan = own.scan("scan", p.Scan, limit)
	}
	if lookUp := p.Lookup; lookUp != nil {
		p.Lookup = func(keys contract.Keys) ScanFunc {
			return own.scan(fmt.Sprintf("keys %q", keys.Values), lookUp(keys), o.ChunkRows)
		}
	}
	if p.Expiry != nil {
		p.Expiry = own.readExpiry
	}
	return p
}

// glancedPlace wraps the reads that cannot join a SQL script. Each becomes a request of its own.
type glancedPlace struct {
	answers *answers
	server  tableSide
	direct  Place
}

func (p glancedPlace) request(text string, fetch func(context.Context, *answer) error) (*answer, error) {
	return p.answers.request(question{p.server, text}, fetch)
}

// DescribeTable implements contract.Reader.
func (p glancedPlace) DescribeTable(_ context.Context, schema, name string) (*contract.Table, error) {
	a, err := p.request(fmt.Sprintf("describe %q %q", schema, name), func(ctx context.Context, a *answer) (err error) {
		a.value, err = p.direct.Reader.DescribeTable(ctx, schema, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return a.value.(*contract.Table), nil
}

// Query implements contract.Reader.
func (p glancedPlace) Query(_ context.Context, statement string, each func([][]byte)) error {
	a, err := p.request(statement, func(ctx context.Context, a *answer) error {
		return p.direct.Reader.Query(ctx, statement, func(values [][]byte) { p.answers.addRow(a, cloneRow(values)) })
	})
	if err != nil {
		return err
	}
	for _, values := range a.rows {
		each(values)
	}
	return nil
}

func (p glancedPlace) readExpiry(_ context.Context, known []string) (*contract.Expiry, error) {
	a, err := p.request(fmt.Sprintf("expiry %q", known), func(ctx context.Context, a *answer) (err error) {
		a.value, err = p.direct.Expiry(ctx, known)
		return err
	})
	if err != nil {
		return nil, err
	}
	return a.value.(*contract.Expiry), nil
}

// scanResult is the value of a scan's answer.
type scanResult struct {
	columns []connectors.ScannedColumn
	// hasMore means that the scan was ended before the table's last row.
	hasMore bool
}

// scan returns a function that repeats the columns and at most limit rows of one scan. It then fails if
// the table has more.
func (p glancedPlace) scan(text string, direct ScanFunc, limit int) ScanFunc {
	fetch := func(ctx context.Context, a *answer) error {
		result := &scanResult{}
		a.value = result
		err := direct(ctx, func(columns []connectors.ScannedColumn) error {
			result.columns = slices.Clone(columns)
			return nil
		}, func(values [][]byte) error {
			if len(a.rows) < limit && p.answers.addRow(a, cloneRow(values)) {
				return nil
			}
			result.hasMore = true
			return errEnough
		})
		if result.hasMore {
			return nil
		}
		return err
	}
	return func(_ context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error) error {
		a, err := p.request(text, fetch)
		if err != nil {
			return err
		}
		result := a.value.(*scanResult)
		if err := columns(result.columns); err != nil {
			return err
		}
		for _, values := range a.rows {
			if err := row(values); err != nil {
				return err
			}
		}
		if result.hasMore {
			return errNoGlance
		}
		return nil
	}
}

func cloneRow(values [][]byte) [][]byte {
	row := make([][]byte, len(values))
	for i, value := range values {
		row[i] = bytes.Clone(value)
	}
	return row
}

// RowsOf returns a reader of a source's rows that takes the glance's answers. A read that has
// passed on limit rows fails, because the table may have more.
func (g *Glimpse) RowsOf(source RowSource, limit int) contract.RowReader {
	return glancedRows{answers: g.answers, source: source, limit: limit}
}

type glancedRows struct {
	answers *answers
	source  RowSource
	limit   int
}

// Close implements contract.RowReader.
func (glancedRows) Close() {}

// ReadRows implements contract.RowReader.
func (r glancedRows) ReadRows(_ context.Context, s contract.Selection, each func([]record.Record) error) error {
	first := s
	first.BatchRows = min(r.limit, cmp.Or(s.Enough, r.limit))
	records, err := r.answers.firstRecords(r.source, first)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(records, s.BatchRows) {
		if err := each(batch); err != nil {
			return err
		}
	}
	if len(records) == first.BatchRows {
		return errNoGlance
	}
	return nil
}
