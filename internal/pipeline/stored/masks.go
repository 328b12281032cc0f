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
)

// MaskStep stands for a step or a choice of columns that can hide values. Later releases read its JSON.
type MaskStep struct {
	// ID is a hash of the definition.
	ID string `json:"id"`
	// Tables has the patterns of the tables that it applies to.
	Tables []string `json:"tables"`
	// Approved has the only columns that pass, if the step stands for such a list.
	Approved []string `json:"approved,omitempty"`
	// AddedUnixMS is the time at which an edit has added it. It is 0 once the copies have been loaded.
	AddedUnixMS int64 `json:"added,omitempty"`
}

func newMask(tables []string, definition ...any) MaskStep {
	sum := sha256.Sum256(fmt.Append(nil, tables, definition))
	return MaskStep{ID: hex.EncodeToString(sum[:8]), Tables: tables}
}

// MasksOf returns the masks on the way to a target.
func (p *Pipeline) MasksOf(target string) (masks []MaskStep) {
	for _, step := range p.Route(definition.AnySource, target) {
		if !mayHide(step) {
			continue
		}
		for _, pattern := range TablesOf(step.PipelineStep) {
			masks = append(masks, newMask([]string{pattern}, step.Mapping, step.Function, step.Config))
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

// mayHide is false for a join, a sum and a filter, which leave the values of their rows alone.
func mayHide(s definition.Step) bool {
	if s.Mapping == "" {
		return !s.IsOperator()
	}
	usage := exprcolumns.Analyze(s.Mapping)
	usage.Drops = false
	changed, known := usage.Changed()
	return !known || len(changed) > 0
}
