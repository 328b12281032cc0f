package connectorcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api/fault"
)

// capturedTables lists the tables that a source connector captures, each with the topic under which
// a sink knows it.
func (e *end) capturedTables(ctx context.Context, dst *end) ([]connectors.SurveyedTable, error) {
	found, err := e.Survey(ctx)
	if err != nil {
		return nil, err
	}
	list := found.Tables
	if e.Tables == nil {
		return list, nil
	}
	// A survey has only a finding for a table that it cannot read. Its comparison must fail, not be
	// left out.
	for _, f := range found.Findings {
		schema, name, ok := strings.Cut(f.Table, ".")
		if !ok || slices.ContainsFunc(list, func(t connectors.SurveyedTable) bool { return nameOf(t.Table) == f.Table }) {
			continue
		}
		if topic, captured := e.Tables.Topic(schema, name); captured {
			list = append(list, connectors.SurveyedTable{Table: &record.Table{Database: schema, Name: name}, Topic: topic})
		}
	}
	for i, t := range list {
		if e.Tables.OldTopic == nil || dst.reads(e.carrier(t)) {
			continue
		}
		if old := e.Tables.OldTopic(t.Table.Database, t.Table.Name); dst.reads(old) {
			list[i].Topic = old
		}
	}
	return list, nil
}

func nameOf(t *record.Table) string { return t.Database + "." + t.Name }

// carrier returns the Kafka topic that has the rows of a source's table.
func (e *end) carrier(t connectors.SurveyedTable) string { return cmp.Or(e.Stream(), t.Topic) }

// namedTables returns the tables of a request whose source is a URL.
func namedTables(src *end, names []string) (list []connectors.SurveyedTable, err error) {
	if len(names) == 0 {
		return nil, fault.New(fault.Invalid, "name the tables to compare")
	}
	for _, n := range names {
		schema, table, ok := strings.Cut(n, ".")
		if !ok {
			schema, table = "", n
		}
		t := &record.Table{Database: cmp.Or(schema, src.DB.Schema), Name: table}
		list = append(list, connectors.SurveyedTable{Table: t})
	}
	return list, nil
}

// chooseTables returns the captured tables that a request names, or all that the sink reads. unread
// are the other tables of a request without names.
func chooseTables(src, dst *end, captured []connectors.SurveyedTable, r *Request,
) (list, unread []connectors.SurveyedTable, err error) {
	found := map[string]bool{}
	for _, t := range captured {
		short, full := t.Table.Name, nameOf(t.Table)
		if len(r.Tables) > 0 && !slices.Contains(r.Tables, short) && !slices.Contains(r.Tables, full) {
			continue
		}
		if dst.Name != "" && r.SinkTable == "" && !dst.reads(src.carrier(t)) {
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
			if topic := src.carrier(t); n == t.Table.Name || n == nameOf(t.Table) {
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
func (c *Cluster) leftOut(w *wiring, unread []connectors.SurveyedTable) (err error) {
	detours := w.detours()
	var others []string
	for _, t := range unread {
		name := nameOf(t.Table)
		if why := detours[t.Table]; why != "" {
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
