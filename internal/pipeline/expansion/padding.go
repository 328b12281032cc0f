package expansion

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// A copy has char(n) either with its padding or without it. A mix would give one row two keys, so only
// a load that replaces all rows may change the form.

const SetTrimChar = config.TrimChar + `: "true" in the target's config`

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
