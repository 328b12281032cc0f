package notifysink

import (
	"slices"

	"github.com/millrace/millrace/connectors/transform/mapping"
)

// A pipeline's templates are written for rows, which a truncation lacks. So it gets a message of
// its own, with these texts.
const (
	truncationTitle = "{{table}}: truncate"
	truncationText  = "Table {{database}}.{{table}} was truncated: all its rows are gone."
)

// canTellTruncation reports whether a message can be sent without a row. A recipient or a request
// that is made of a row's columns cannot.
func (x *expressions) canTellTruncation() bool {
	needsRow := func(t *mapping.Template) bool { return t != nil && len(t.Usage().Required) > 0 }
	return !needsRow(x.to) && !needsRow(x.body)
}

// untilTruncation returns how many items may share a message, at least 1.
func untilTruncation(items []item) int {
	if at := slices.IndexFunc(items, func(it item) bool { return it.event.isTruncation }); at >= 0 {
		return max(at, 1)
	}
	return len(items)
}
