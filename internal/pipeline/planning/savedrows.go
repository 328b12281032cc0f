package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/live"
)

// Saved and kept rows may exist nowhere else, and no step can run on them. So an edit that hides
// values would have to leak or lose them. It is refused until a user has given them up.

// hidesMore reports whether the edit may hide values that a target has got in some rows.
func (p *planRun) hidesMore(target string, rows guard.SavedTable) bool {
	if p.Old.End(target).Name == "" || p.Next.End(target).Name == "" {
		return false
	}
	// The rows may hold a source's column under its former name, or values that a step derives from it.
	rows.Added += "," + p.columnsOf(rows.Table)
	isNew := func(entry string) bool {
		return !slices.Contains(p.Old.Spec.Protect, entry) &&
			definition.Matcher(definition.ParseProtected(entry).Tables)(rows.Table)
	}
	return slices.ContainsFunc(p.Spec.Protect, isNew) ||
		live.HidesMore(p.Old.MasksOf(target), p.Next.MasksOf(target), rows)
}

// checkSavedRows refuses an edit that may hide values of saved rows.
func (p *planRun) checkSavedRows(entries []live.SavedEntry) {
	for _, e := range entries {
		if e.Masked || e.Rows == 0 || !p.hidesMore(e.Target, e.SavedTable) {
			continue
		}
		p.add(api.SeverityError, e.Target, connectors.Finding{
			Code: connectors.CodeSavedRowsDropped, Table: e.Table,
			Message: fmt.Sprintf("This edit may hide values of table %s, which its saved rows in %s would still show "+
				"(rows: %d).", e.Table, e.Name, e.Rows),
			Fix: "Insert the rows that you need at the source. Then drop the saved rows with " +
				shell.Command("millrace pipeline undo", p.Spec.Name, e.Table) + " --target " + e.Target +
				" --discard, and repeat the edit.",
		})
	}
}

// checkKeptRows refuses an edit that may hide values of kept rows.
func (p *planRun) checkKeptRows(copies map[control.ID]control.Copy) {
	for _, id := range slices.SortedFunc(maps.Keys(copies), control.ID.Compare) {
		rows := guard.SavedTable{Table: id.Table, Columns: p.columnsOf(id.Table)}
		if copies[id].Kept == (control.Kept{}) || !p.hidesMore(id.Target, rows) {
			continue
		}
		p.add(api.SeverityError, id.Target, connectors.Finding{
			Code: connectors.CodeSavedRowsDropped, Table: id.Table,
			Message: fmt.Sprintf("This edit may hide values of table %s, which its kept rows would still show.",
				id.Table),
			Fix: "Insert the rows that you need at the source. Then give up the kept rows with " +
				shell.Command("millrace pipeline table reload", p.Spec.Name, id.Table) + ", and repeat the edit.",
		})
	}
}

// columnsOf returns a source table's columns as guard.SavedTable.Columns lists them.
func (p *planRun) columnsOf(table string) string {
	var names []string
	for i, t := range p.surveyed {
		if p.out.Tables[i].Table == table {
			for _, c := range t.Table.Columns {
				names = append(names, c.Name)
			}
		}
	}
	return strings.Join(names, ",")
}
