package stored

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// MaskStep stands for a step or a choice of columns that can hide values. Later releases read its JSON.
type MaskStep struct {
	// ID is a hash of the definition.
	ID string `json:"id"`
	// Tables has the patterns of the tables that it applies to.
	Tables []string `json:"tables"`
	// Approved has the only columns that pass, if the step stands for such a list.
	Approved []string `json:"approved,omitempty"`
	// Sets has a hash for each column that a mapping sets with "with". Rest is a hash of all else
	// that the step does. It is empty if that hides nothing.
	Sets map[string]string `json:"sets,omitempty"`
	Rest string            `json:"rest,omitempty"`
	// AddedUnixMS is the time at which an edit has added it. It is 0 once the copies have been loaded.
	AddedUnixMS int64 `json:"added,omitempty"`
	// OnlyAdds means that this edit has changed nothing but to set the columns NewColumns.
	OnlyAdds   bool     `json:"only_adds,omitempty"`
	NewColumns []string `json:"new_columns,omitempty"`
}

func hashOf(parts ...any) string {
	sum := sha256.Sum256(fmt.Append(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

func newMask(tables []string, definition ...any) MaskStep {
	id := hashOf(tables, definition)
	return MaskStep{ID: id, Rest: id, Tables: tables}
}

// maskOf returns the mask of a step on a route, for one pattern of its tables.
func maskOf(route []definition.Step, step definition.Step, pattern string) MaskStep {
	m := newMask([]string{pattern}, step.Mapping, step.Function, step.Config)
	if step.Mapping == "" {
		return m
	}
	rest, sets := exprcolumns.SplitSets(step.Mapping)
	// The values of a column that is renamed or removed later may be in the copy under any name.
	for _, other := range route {
		isSet := func(column string) bool { return sets[column] != "" }
		if slices.ContainsFunc(definition.UsageOf(other.Mapping).Overwritten, isSet) {
			return m
		}
	}
	m.Rest, m.Sets = "", map[string]string{}
	if changesValues(rest) {
		m.Rest = hashOf(rest, step.Config)
	}
	for column, value := range sets {
		m.Sets[column] = hashOf(value, step.Config)
	}
	return m
}

// MasksOf returns the masks on the way to a target.
func (p *Pipeline) MasksOf(target string) (masks []MaskStep) {
	route := p.Route(definition.AnySource, target)
	for _, step := range route {
		if !mayHide(step) {
			continue
		}
		for _, pattern := range TablesOf(step.PipelineStep) {
			masks = append(masks, maskOf(route, step, pattern))
		}
	}
	for _, s := range p.Spec.Sources {
		for _, key := range slices.Sorted(maps.Keys(s.Config)) {
			if strings.HasPrefix(key, "column.") || strings.HasPrefix(key, "field.") ||
				strings.HasPrefix(key, definition.TransformsKey) {
				masks = append(masks, newMask(definition.AllTables, key, s.Config[key]))
			}
		}
	}
	for _, table := range slices.Sorted(maps.Keys(p.Spec.Approved)) {
		mask := newMask([]string{definition.Literal(table)}, "approved")
		mask.Approved = p.Spec.Approved[table]
		masks = append(masks, mask)
	}
	return masks
}

// IsWithin reports whether a step hides nothing that an earlier one has let pass.
func (m MaskStep) IsWithin(old MaskStep) bool {
	isRemoved := func(column string) bool { return !slices.Contains(m.Approved, column) }
	return m.ID == old.ID && !slices.ContainsFunc(old.Approved, isRemoved)
}

// IsFirstList reports whether a step is a table's first list of approved columns. That needs no load,
// and usually has all columns.
func (m MaskStep) IsFirstList(before []MaskStep) bool {
	return m.Approved != nil && !slices.ContainsFunc(before, func(old MaskStep) bool { return old.ID == m.ID })
}

// Extends reports whether a mapping does all that an earlier one has done, and at most sets further
// columns.
func (m MaskStep) Extends(old MaskStep) bool {
	if m.Sets == nil || !slices.Equal(m.Tables, old.Tables) || m.Rest != old.Rest {
		return false
	}
	for column, hash := range old.Sets {
		if m.Sets[column] != hash {
			return false
		}
	}
	return old.Rest != "" || len(old.Sets) > 0
}

// After returns a new mask with OnlyAdds and NewColumns, given the masks before its edit.
func (m MaskStep) After(before []MaskStep) MaskStep {
	var former MaskStep
	if at := slices.IndexFunc(before, m.Extends); at >= 0 {
		former = before[at]
	}
	m.OnlyAdds, m.NewColumns = m.Rest == former.Rest, nil
	for _, column := range slices.Sorted(maps.Keys(m.Sets)) {
		if former.Sets[column] != "" {
			continue
		}
		hasSet := func(old MaskStep) bool { return slices.Equal(old.Tables, m.Tables) && old.Sets[column] != "" }
		m.OnlyAdds = m.OnlyAdds && !slices.ContainsFunc(before, hasSet)
		m.NewColumns = append(m.NewColumns, column)
	}
	return m
}

// Hides reports whether a result of After may hide values that some saved rows hold. This one rule
// refuses an edit, and drops the rows that were saved during an edit.
func (m MaskStep) Hides(saved guard.SavedTable) bool {
	if !definition.Matcher(m.Tables...)(saved.Table) {
		return false
	}
	if !m.OnlyAdds || saved.Columns == "" {
		return true
	}
	held := strings.Split(saved.Columns, ",")
	if m.AddedUnixMS == 0 || saved.BeganUnixMS < m.AddedUnixMS { // later rows have the step's own columns
		held = append(held, strings.Split(saved.Added, ",")...)
	}
	return definition.Intersect(held, m.NewColumns)
}

// mayHide is false for a join, a sum and a filter, which leave the values of their rows alone.
func mayHide(s definition.Step) bool {
	if s.Mapping == "" {
		return !s.IsOperator()
	}
	return changesValues(s.Mapping)
}

func changesValues(mapping string) bool {
	usage := definition.UsageOf(mapping)
	usage.Drops = false
	changed, known := usage.Changed()
	return !known || len(changed) > 0
}
