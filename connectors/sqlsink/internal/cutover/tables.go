package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// tableList has the copied tables, as the caller has described them.
type tableList []CopiedTable

// schemas returns the source's schemas that have a copied table.
func (tables tableList) schemas() (list []string) {
	for _, t := range tables {
		list = append(list, t.Table.Database)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// targetSchemas returns the target's schemas that have a copy.
func (tables tableList) targetSchemas(home string) (list []string) {
	for _, t := range tables {
		list = append(list, cmp.Or(t.Schema, home))
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// copiedNames returns the source's names of the copied tables.
func (tables tableList) copiedNames() map[string]bool {
	names := map[string]bool{}
	for _, t := range tables {
		names[t.Table.Database+"."+t.Table.Name] = true
	}
	return names
}

// cutoverTable is a copied table with the catalogs of both sides.
type cutoverTable struct {
	CopiedTable
	quoted         string
	source, target catalogColumns
	// restored is true if the copy was compared with the source's own declaration.
	restored bool
}

func (t *cutoverTable) sourceName() string { return t.Table.Database + "." + t.Table.Name }

func (t *cutoverTable) object(kind, name string) SchemaObject {
	return SchemaObject{Kind: kind, Name: t.sourceName() + "." + name}
}

// hasSourceColumns reports whether a copy has the columns of its source, and no others. The sink's
// own columns count only while it runs.
func (t *cutoverTable) hasSourceColumns(live bool) bool {
	names := func(columns catalogColumns) (list []string) {
		for _, c := range columns.list {
			if live || !strings.HasPrefix(c.name, "_"+ownPrefix) {
				list = append(list, c.name)
			}
		}
		return slices.Sorted(slices.Values(list))
	}
	return slices.Equal(names(t.source), names(t.target))
}

// copyList has copied tables with their catalogs.
type copyList []*cutoverTable

// find finds a mirrored table by its name at the source. It returns nil if there is none.
func (list copyList) find(name string) *cutoverTable {
	if at := slices.IndexFunc(list, func(t *cutoverTable) bool { return t.sourceName() == name }); at >= 0 {
		return list[at]
	}
	return nil
}

// each runs each step for all tables before the next step.
func (list copyList) each(ctx context.Context, steps ...func(context.Context, *cutoverTable) error) error {
	for _, step := range steps {
		for _, t := range list {
			if err := step(ctx, t); err != nil {
				return fmt.Errorf("table %s: %w", t.sourceName(), err)
			}
		}
	}
	return nil
}
