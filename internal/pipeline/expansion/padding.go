package expansion

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// A copy has char(n) either with its padding or without it. A mix would give one row two keys. So a
// target keeps its form, and only a load that replaces all rows may change it.

const SetTrimChar = config.TrimChar + `: "true" in the target's config`

// PaddingRule chooses the form of each target. The zero value trims only at the user's request.
type PaddingRule struct {
	// Former is the stored pipeline, also if all its connectors are replaced.
	Former *stored.Pipeline
	// AllNodesTrim is false while a node runs a release without config.TrimChar.
	AllNodesTrim func() bool
}

// keyFor returns a target's default of config.TrimChar, or "".
func (r PaddingRule) keyFor(t definition.Target) string {
	if r.Former == nil {
		return ""
	}
	if old := r.Former.End(t.Name); old.Config[config.ConnectorClass] == t.Endpoint.Class {
		if old.TrimsChar() {
			return old.Config[config.TrimChar]
		}
		if r.Former.IsForAnalytics(t.Name) || t.Shape != definition.ShapeMirror {
			return ""
		}
	}
	if t.For == connectors.PurposeAnalytics && r.AllNodesTrim() {
		return "true"
	}
	return ""
}

// PaddingFinding describes the columns whose padding a target compares.
func PaddingFinding(t definition.Target, columns []string, exists bool) connectors.Finding {
	fix := "Set " + SetTrimChar + "."
	switch {
	case exists && t.Shape != definition.ShapeMirror:
		fix = "Compare rtrim(column). Past rows cannot change, so only a new target can have " + config.TrimChar + "."
	case exists:
		fix += " That loads the target again."
	case t.For == "" && slices.Contains(t.Endpoint.Target.Purposes, connectors.PurposeAnalytics):
		fix = "Use --for analytics or for: analytics."
	}
	return connectors.Finding{
		Code: connectors.CodeAnswersDiffer, Fix: fix,
		Message: "The copy keeps the padding of char(n), so filters and joins miss rows: " +
			EnumerateColumns(columns) + ".",
	}
}

// EnumerateColumns lists schema.table.column names, which are grouped by table. Unlike
// definition.Enumerate, it has room for all columns of a small schema, because a user must know
// each of them.
func EnumerateColumns(names []string) string {
	const columnsMax = 40
	var list []string
	previous := ""
	for _, name := range names[:min(len(names), columnsMax)] {
		table := name[:strings.LastIndexByte(name, '.')]
		if table == previous {
			name = name[len(table):]
		}
		list, previous = append(list, name), table
	}
	if len(names) > columnsMax {
		return fmt.Sprintf("%s and %d more", strings.Join(list, ", "), len(names)-columnsMax)
	}
	return strings.Join(list, ", ")
}
