package verify

import (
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

// scannedTypes describes the types of connectors.ScannedColumn. All others hold the source's text.
var scannedTypes = map[string]record.Column{
	"boolean": {Family: record.FamilyBigInt}, "int": {Family: record.FamilyBigInt},
	"long": {Family: record.FamilyBigInt}, "decimal": {Family: record.FamilyDecimal},
	"float": {Family: record.FamilyFloat}, "double": {Family: record.FamilyDouble},
	"date": {Family: record.FamilyDate}, "uuid": {Family: record.FamilyUUID}, "json": {Family: record.FamilyJSON},
	"timestamp": momentOf(6), "timestamptz": momentOf(6), "timestamp_ns": momentOf(9), "timestamptz_ns": momentOf(9),
}

func momentOf(digits int) record.Column {
	return record.Column{Family: record.FamilyDateTime, Scale: digits}
}

// describeScanned starts a scan only to learn the columns.
func (p Place) describeScanned(ctx context.Context) (out []*column, err error) {
	described := false
	err = p.Scan(ctx, func(columns []connectors.ScannedColumn) error {
		for _, c := range columns {
			word := c.Type[:strings.IndexAny(c.Type+"(", "(<[")]
			col := &column{Column: scannedTypes[word], neutral: true}
			col.Name, col.Type, col.opaque = c.Name, c.Type, word == "list" || word == "map" || word == "struct"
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
			if !matches(f, values[places[i]]) {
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
