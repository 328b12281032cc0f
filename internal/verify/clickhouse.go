package verify

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// ClickHouse is a database that holds copies. It cannot be the source.
type ClickHouse struct {
	// Query runs a statement, and calls each for every row; NULL is nil. each is nil for a statement
	// without a result. Errors that may pass are connectors.Retriable.
	Query func(ctx context.Context, q string, each func(values [][]byte)) error
	// Version and Deleted are the names of the sink's own columns.
	Version, Deleted string
}

// versioned says how the current rows of a ClickHouse table are read.
type versioned struct {
	// final: the table keeps several versions of a row.
	final bool
	// alive is the condition that leaves out deleted rows; empty: there is none.
	alive string
	// replicated: a server may answer before it has the newest rows.
	replicated bool
}

// refusal is an error of ClickHouse that a retry does not help against.
type refusal struct{ error }

func (e refusal) Unwrap() error { return e.error }

// queryClickHouse runs a statement there. each is nil if it has no result.
func (p Place) queryClickHouse(ctx context.Context, q string, each func([]sql.RawBytes)) error {
	var row func([][]byte)
	if each != nil {
		var raw []sql.RawBytes
		row = func(values [][]byte) {
			raw = raw[:0]
			for _, v := range values {
				raw = append(raw, v)
			}
			each(raw)
		}
	}
	err := p.ClickHouse.Query(ctx, q, row)
	switch {
	case err == nil:
		return nil
	case !connectors.IsRetriable(err):
		err = refusal{err}
	}
	return fmt.Errorf("%s: %w", p, err)
}

// describeClickHouse reads the table's engine, and its columns except the sink's own. The columns of
// ORDER BY stand for the primary key.
func (p Place) describeClickHouse(ctx context.Context) (out []*column, v versioned, err error) {
	database := "currentDatabase()"
	if p.Schema != "" {
		database = clickHouseText(p.Schema)
	}
	where, table := " WHERE database="+database, clickHouseText(p.Table)
	var engine string
	q := "SELECT engine FROM system.tables" + where + " AND name=" + table
	if err := p.queryClickHouse(ctx, q, func(r []sql.RawBytes) { engine = string(r[0]) }); err != nil {
		return nil, v, err
	}
	v.final = strings.Contains(engine, "Replacing")
	v.replicated = slices.ContainsFunc([]string{"Replicated", "Shared", "Distributed"}, func(word string) bool {
		return strings.HasPrefix(engine, word)
	})
	q = "SELECT name, type, is_in_sorting_key FROM system.columns" + where + " AND table=" + table +
		" AND default_kind!='EPHEMERAL'"
	err = p.queryClickHouse(ctx, q, func(r []sql.RawBytes) {
		switch name := string(r[0]); name {
		case p.ClickHouse.Version:
			v.final = v.final || engine == "Distributed"
		case p.ClickHouse.Deleted:
			v.alive = p.quote(name) + "=0"
		default:
			c := clickHouseColumn(name, p.quote(name), string(r[1]))
			if string(r[2]) == "1" {
				c.place = len(out) + 1
			}
			out = append(out, c)
		}
	})
	if err == nil && len(out) == 0 {
		err = p.missing()
	}
	return out, v, err
}

// orderedBy reports whether a ClickHouse table with these columns in ORDER BY tells rows apart by
// the key. It may have further columns there. A Distributed table names none.
func orderedBy(sorting, key []string) bool {
	return len(sorting) == 0 || !slices.ContainsFunc(sorted(key), func(name string) bool {
		return !slices.Contains(sorted(sorting), name)
	})
}

// clickHouseText quotes text, which may have any bytes.
func clickHouseText(text string) string {
	out := []byte{'\''}
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			out = fmt.Appendf(out, `\x%02x`, c)
		} else {
			out = append(out, c)
		}
	}
	return string(append(out, '\''))
}
