package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// Steps know a table by its name, whereas the directory follows its handle. So the source also
// remembers which names it had at first, and which columns a name had when its table left.

// firstNames is the source's first list of tables. It never changes once it is stored.
type firstNames struct {
	// names is nil until the list is made.
	names   map[string]bool
	unsaved bool
}

var firstNamesNote = map[string]any{"note": "first.tables"}

func (f *firstNames) load(ctx context.Context, tc connectors.SourceContext) error {
	var names []string
	found, err := cdc.ReadNote(ctx, tc, firstNamesNote, &names)
	if found {
		f.names = map[string]bool{}
	}
	for _, name := range names {
		f.names[name] = true
	}
	return err
}

func (f *firstNames) appendNote(notes []connectors.Offset) ([]connectors.Offset, error) {
	if !f.unsaved {
		return notes, nil
	}
	note, err := cdc.EncodeNote(slices.Sorted(maps.Keys(f.names)))
	if err != nil {
		return nil, fmt.Errorf("cannot store the first list of tables: %w", err)
	}
	f.unsaved = false
	return append(notes, connectors.Offset{Partition: firstNamesNote, Position: note}), nil
}

// lacks reports whether the list is made, and does not have a name.
func (f *firstNames) lacks(name string) bool { return f.names != nil && !f.names[name] }

// listFirstNames makes the first list, unless it is stored. Earlier releases stored none, so the
// described tables stand for it, unless the first load may not have described all of them.
func (a *announcer[K]) listFirstNames(captured []K, at *Stored) {
	if !a.isOn || a.first.names != nil {
		return
	}
	a.first = firstNames{names: map[string]bool{}, unsaved: true}
	for name := range a.told.byName {
		a.first.names[name] = true
	}
	if len(a.told.pages) == 0 || at.Active && !at.Events.hasLostLog() {
		for _, id := range captured {
			a.first.names[id.String()] = true
		}
	}
}

// vacantPrefix precedes a name in the handle of the entry that keeps its last columns.
const vacantPrefix = "vacant "

// vacantMax bounds the vacant names that the first list lacks, because an application can keep
// creating and dropping tables (I8).
const vacantMax = 256

// vacate remembers the columns of a table that loses its name.
func (a *announcer[K]) vacate(e *entry) {
	name, d := e.table(), a.told
	a.occupy(name)
	vacant := d.add(vacantPrefix + name)
	vacant.Missing, vacant.LastNames, vacant.LastID = true, columnNames(e.Definition.Columns), e.Definition.ID
	d.changed(vacant)
	if !a.first.lacks(name) {
		return
	}
	a.vacancies = append(a.vacancies, name)
	if len(a.vacancies) > vacantMax {
		a.occupy(a.vacancies[0])
	}
}

// succeedsAnother reports whether a vacant name has last belonged to another table than e.
func (a *announcer[K]) succeedsAnother(e *entry, name string) bool {
	vacant := a.told.byHandle[vacantPrefix+name]
	return vacant != nil && vacant.LastID != "" && vacant.LastID != e.Definition.ID
}

// occupy forgets that a name is vacant, and returns its last columns, if they are known.
func (a *announcer[K]) occupy(name string) (columns []string) {
	vacant := a.told.byHandle[vacantPrefix+name]
	if vacant == nil {
		return nil
	}
	a.told.remove(vacant)
	a.vacancies = slices.DeleteFunc(a.vacancies, func(other string) bool { return other == name })
	return vacant.LastNames
}

// restoreVacancies lists the stored vacant names that vacantMax bounds.
func (a *announcer[K]) restoreVacancies() {
	for _, e := range slices.Concat(a.told.pages...) {
		if name, isVacant := strings.CutPrefix(e.Handle, vacantPrefix); isVacant && a.first.lacks(name) {
			a.vacancies = append(a.vacancies, name)
		}
	}
}

func columnNames(columns []connectors.ColumnDefinition) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return names
}
