package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/api/fault"
)

// capturedTables lists the tables that a source connector captures.
func (e *end) capturedTables(ctx context.Context) (list []*record.Table, err error) {
	query := "SELECT table_schema, table_name FROM information_schema.tables" +
		" WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') ORDER BY 1, 2"
	if e.db.Postgres {
		// A partition has no copy of its own, unless the connector writes each partition to its own topic.
		without := "c.relispartition"
		if !e.v.Bool("publish.via.partition.root") {
			without = "c.relkind='p'"
		}
		// information_schema would hide the tables that the user may not read.
		query = "SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace" +
			" WHERE c.relkind IN ('r','p') AND c.relpersistence<>'t' AND NOT (" + without + ")" +
			" AND n.nspname NOT IN ('pg_catalog','information_schema') ORDER BY 1, 2"
	}
	rows, err := e.db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		t := &record.Table{Catalog: e.catalog}
		if err := rows.Scan(&t.Database, &t.Name); err != nil {
			return nil, err
		}
		if _, captured := e.tables.Topic(t.Database, t.Name); captured {
			list = append(list, t)
		}
	}
	return list, rows.Err()
}

// namedTables returns the tables of a request whose source is a URL.
func namedTables(src *end, names []string) (list []*record.Table, err error) {
	if len(names) == 0 {
		return nil, fault.New(fault.Invalid, "name the tables to compare")
	}
	for _, n := range names {
		schema, table, ok := strings.Cut(n, ".")
		if !ok {
			schema, table = "", n
		}
		list = append(list, &record.Table{Catalog: src.catalog, Database: cmp.Or(schema, src.at.Schema), Name: table})
	}
	return list, nil
}

// chooseTables returns the captured tables that a request names, or all that the sink reads. unread
// are the other tables of a request without names.
func chooseTables(src, dst *end, captured []*record.Table, r *Request) (list, unread []*record.Table, err error) {
	found := map[string]bool{}
	for _, t := range captured {
		short, full := t.Name, t.Database+"."+t.Name
		if len(r.Tables) > 0 && !slices.Contains(r.Tables, short) && !slices.Contains(r.Tables, full) {
			continue
		}
		if topic, _ := src.topic(dst, t.Database, t.Name); dst.Name != "" && r.SinkTable == "" && !dst.reads(topic) {
			unread = append(unread, t)
			continue
		}
		found[short], found[full] = true, true
		list = append(list, t)
	}
	for _, n := range r.Tables {
		if found[n] {
			continue
		}
		for _, t := range unread {
			if topic, _ := src.topic(dst, t.Database, t.Name); n == t.Name || n == t.Database+"."+t.Name {
				return nil, nil, fault.New(fault.Invalid, "connector %s does not read topic %s, which has the rows of %s. If another connector is between the two, set --sink-table to the copy", dst.Name, topic, n)
			}
		}
		return nil, nil, fault.New(fault.NotFound, "connector %s does not capture table %s", src.Name, n)
	}
	if len(list) == 0 {
		return nil, nil, fault.New(fault.NotFound, "connector %s reads no topic of connector %s. If another connector is between the two, name a table, and set --sink-table to its copy", cmp.Or(dst.Name, "the sink"), src.Name)
	}
	return list, unread, nil
}

// leftOut returns an error for each unread table whose rows may reach the sink all the same. It
// names the other tables in a remark: they have no copy.
func (c *Cluster) leftOut(w *wiring, unread []*record.Table) (err error) {
	detours := w.detours()
	var others []string
	for _, t := range unread {
		name := t.Database + "." + t.Name
		if why := detours[t]; why != "" {
			err = errors.Join(err, fmt.Errorf("table %s was not compared: %s. Name the table and set --sink-table to its copy, or name only the other tables", name, why))
		} else {
			others = append(others, name)
		}
	}
	if len(others) > 0 {
		c.warn("connector %s does not read these tables, so they are not compared: %s", w.dst.Name, strings.Join(others, ", "))
	}
	return err
}

// pairOf finds the copy of a table.
func pairOf(src, dst *end, t *record.Table, sinkTable string) *tablePair {
	p := &tablePair{table: t, source: src.at, copy: dst.at, zeroNull: dst.tables.ZeroNull}
	p.source.Schema, p.source.Table, p.copy.Table = t.Database, t.Name, t.Name
	topic := ""
	if src.Name != "" {
		topic, _ = src.topic(dst, t.Database, t.Name)
	}
	p.copied = func(column string) bool {
		return (src.Name == "" || src.tables.Captures(t.Database, t.Name, column)) && dst.stores(topic, column)
	}
	switch {
	case sinkTable != "":
		p.copy.Table = sinkTable
		if schema, table, ok := strings.Cut(sinkTable, "."); ok {
			p.copy.Schema, p.copy.Table = schema, table
		}
		p.renamed = dst.Name != "" && !targets(dst.tables, t, topic, p.copy)
	case dst.Name != "":
		p.copy.Schema, p.copy.Table = dst.tables.Target(t, topic)
	}
	p.copy.Schema = cmp.Or(p.copy.Schema, dst.at.Schema)
	return p
}

// stores reports whether the field lists of a sql sink let a column into the copy.
func (e *end) stores(topic, column string) bool {
	names := func(list []string) bool {
		return slices.ContainsFunc(list, func(s string) bool {
			return strings.EqualFold(s, column) || strings.EqualFold(s, topic+":"+column)
		})
	}
	only, include := e.list(sqlsink.Fields), e.list("field.include.list")
	return (len(only) == 0 || names(only)) && (len(include) == 0 || names(include)) && !names(e.list("field.exclude.list"))
}
