package live

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// HidesMore reports whether the masks after an edit may hide values of a saved table that those before
// it have let pass.
func HidesMore(before, after []stored.MaskStep, saved guard.SavedTable) bool {
	for _, m := range after {
		if !definition.Matcher(m.Tables...)(saved.Table) || slices.ContainsFunc(before, m.IsWithin) {
			continue
		}
		if !m.IsFirstList(before) || stored.HasNewNames(m.Approved, strings.Split(saved.Columns, ",")) {
			return true
		}
	}
	return false
}

// IsExplainedByLostLog reports whether a lost log has left so few changed rows that a new version of a
// function is not their cause. The saved rows may then be the only ones left.
func IsExplainedByLostLog(c control.Copy) bool {
	changed := c.Repaired.Changed + c.Found.Changed
	return c.Cause == control.LostLog && c.Found.Exists() && guard.SafeCopyRows(changed) <= c.Found.CopyRows
}
