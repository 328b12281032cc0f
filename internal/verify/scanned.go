package verify

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// ScanFunc reads a whole table, as connectors.TableScanner describes.
type ScanFunc func(ctx context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error) error

// scannedTypes gives the ClickHouse type with the same text form, so that both kinds of copy share their rules.
var scannedTypes = map[string]string{
	"boolean": "UInt8", "int": "Int32", "long": "Int64", "float": "Float32", "double": "Float64", "decimal": "Decimal",
	"date": "Date32", "timestamp": "DateTime64(6)", "timestamptz": "DateTime64(6)", "timestamp_ns": "DateTime64(9)",
	"timestamptz_ns": "DateTime64(9)", "uuid": "UUID", "list": "Array", "map": "Map", "struct": "Tuple",
}

// describeScanned starts a scan only to learn the columns.
func (p Place) describeScanned(ctx context.Context) (out []*column, err error) {
	described := false
	err = p.Scan(ctx, func(columns []connectors.ScannedColumn) error {
		for _, c := range columns {
			word := c.Type[:strings.IndexAny(c.Type+"(", "(<[")]
			col := clickHouseColumn(c.Name, c.Name, cmp.Or(scannedTypes[word], "String"))
			if word == "json" {
				col.Family = record.FamilyJSON
			}
			out = append(out, col)
		}
		described = true
		return errEnough
	}, func([][]byte) error { return errEnough })
	switch {
	case err != nil && !described:
		return nil, fmt.Errorf("%s: %w", p, err)
	case len(out) == 0:
		return nil, p.missing()
	}
	return out, nil
}

// pairScanned says how a column and its scanned copy are compared. The folds do the work of ClickHouse's SQL.
func (c *Comparison) pairScanned(a, b *column) pair {
	p := c.pairClickHouse(a, b)
	switch {
	case p.kind == asBytes, p.kind == asGeometry:
		p.fold[1] = nil
	case p.kind == asClock:
		p.fold[1] = trimFraction
	case p.kind == asText && p.trim:
		p.fold[1] = func(text []byte) []byte { return text[:len(bytes.TrimRight(text, " "))] }
	}
	return p
}

// scanRows passes the compared columns of each row that the filters select.
func (s *side) scanRows(ctx context.Context, each func([]sql.RawBytes) error) error {
	var names []string
	for _, f := range s.Filters {
		names = append(names, f.Column)
	}
	for _, c := range s.columns {
		names = append(names, c.Name)
	}
	places, selected := make([]int, len(names)), make([]sql.RawBytes, len(s.columns))
	err := s.Scan(ctx, func(columns []connectors.ScannedColumn) error {
		for i, name := range names {
			places[i] = slices.IndexFunc(columns, func(c connectors.ScannedColumn) bool { return c.Name == name })
			if places[i] < 0 {
				return errors.New("the table no longer has column " + name)
			}
		}
		return nil
	}, func(values [][]byte) error {
		for i, f := range s.Filters {
			if !f.matches(values[places[i]]) {
				return nil
			}
		}
		for i, at := range places[len(s.Filters):] {
			selected[i] = values[at]
		}
		return each(selected)
	})
	if err != nil {
		return fmt.Errorf("%s: %w", s.Place, refusal{err})
	}
	return nil
}
