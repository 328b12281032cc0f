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

func scannedColumn(name, typ string) *column {
	word := typ[:strings.IndexAny(typ+"(", "(<[")]
	c := &column{Column: scannedTypes[word], neutral: true, opaque: word == "list" || word == "map" || word == "struct"}
	c.Name, c.Type = name, typ
	if word == "decimal" {
		_, _ = fmt.Sscanf(strings.ReplaceAll(typ, " ", ""), "decimal(%d,%d)", &c.Length, &c.Scale) // it always has both
	} else if element, ok := strings.CutPrefix(typ, "list<"); ok {
		if item := scannedColumn(name, strings.TrimSuffix(element, ">")); !item.opaque {
			c.Family, c.Items, c.Nullable = record.FamilyArray, &item.Column, true
		}
	}
	return c
}

// describeScanned starts a scan only to learn the columns.
func (p Place) describeScanned(ctx context.Context) (out []*column, err error) {
	described := false
	err = p.Scan(ctx, func(columns []connectors.ScannedColumn) error {
		for _, c := range columns {
			scanned := scannedColumn(c.Name, c.Type)
			scanned.limits = p.Limits
			out = append(out, scanned)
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

// withAbsent returns the columns of a copy. A schemaless one also has all that the comparison reads.
func (p Place) withAbsent(all [2][]*column) []*column {
	if !p.Schemaless {
		return all[1]
	}
	var names []string
	for _, c := range all[0] {
		names = append(names, c.Name)
	}
	for _, f := range p.Filters {
		names = append(names, f.Column)
	}
	for _, name := range names {
		if find(all[1], name) == nil {
			all[1] = append(all[1], &column{Name: name, neutral: true})
		}
	}
	for _, c := range all[1] {
		c.schemaless, c.limits = true, p.Limits
	}
	return all[1]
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
	err := s.scanShared(ctx, func(columns []connectors.ScannedColumn) error {
		for i, name := range names {
			places[i] = slices.IndexFunc(columns, func(c connectors.ScannedColumn) bool { return c.Name == name })
			if places[i] < 0 && !s.Schemaless {
				return errors.New("the table no longer has column " + name)
			}
		}
		return nil
	}, func(values [][]byte) error {
		value := func(at int) []byte {
			if at < 0 {
				return nil
			}
			return values[at]
		}
		for i, f := range s.Filters {
			if !matches(f, value(places[i])) {
				return nil
			}
		}
		for i, at := range places[len(s.Filters):] {
			selected[i] = value(at)
		}
		return each(selected)
	})
	if err != nil {
		return fmt.Errorf("%s: %w", s.Place, refusal{err})
	}
	return nil
}
