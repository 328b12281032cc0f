package live

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// HidesMore reports whether the masks after an edit may hide values of a saved table that those before
// it have let pass.
func HidesMore(before, after []stored.MaskStep, saved guard.SavedTable) bool {
	for _, m := range after {
		if slices.ContainsFunc(before, m.IsWithin) || !m.After(before).Hides(saved) {
			continue
		}
		if !m.IsFirstList(before) || stored.HasNewNames(m.Approved, strings.Split(saved.Columns, ",")) {
			return true
		}
	}
	return false
}
