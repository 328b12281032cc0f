package change

import (
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Difference returns the columns that a change may have changed, in the row's order. unknown has
// those of them that may also be unchanged, because their old values are unknown. The caller must
// not change the lists.
func (c *Change) Difference() (columns, unknown []string) {
	possible, isKnown := c.Changed()
	listed, isAllUnknown, _ := c.doubts()
	if c.Op != Update || isKnown && len(listed) == 0 && len(c.Before) >= len(c.Row) {
		return possible, nil
	}
	if isAllUnknown && c.showsNoOldValue() { // the usual update whose source has logged only the key
		isKey := func(name string) bool { return slices.Contains(c.Key, name) }
		columns = slices.DeleteFunc(slices.Clone(possible), isKey)
		return columns, columns
	}
	var differs []string
	if header, ok := tableevent.Value(c.headers, tableevent.DiffersHeader); ok {
		_ = json.Unmarshal(header, &differs) // an invalid header tells nothing
	}
	old := c.oldOfUpdate().Row
	for _, name := range possible {
		was := old.Get(name)
		if was == nil || !sameValue(was, c.Row.Get(name)) {
			columns = append(columns, name)
		}
		if was == nil && !slices.Contains(differs, name) {
			unknown = append(unknown, name)
		}
	}
	return columns, unknown
}

// withDiffers returns the headers of a result. A step that has not computed a column's old value
// still tells that the column has changed, if it passes the new value as it came.
func withDiffers(headers []kafka.Header, from *Change, r *Result) []kafka.Header {
	if tableevent.Has(headers, tableevent.DiffersHeader) {
		headers = tableevent.Without(headers, tableevent.DiffersHeader)
	}
	if !r.NamesChanged || r.Op != Update || from.Op != Update {
		return headers
	}
	if listed, _ := tableevent.Value(headers, tableevent.ChangedHeader); len(listed) <= len(noColumns) {
		return headers
	}
	var differs []string
	columns, unknown := from.Difference()
	for _, name := range columns {
		now := r.Row.Get(name)
		isPassed := now != nil && sameValue(now, from.Row.Get(name))
		if isPassed && !slices.Contains(unknown, name) && r.Old.Row.Get(name) == nil {
			differs = append(differs, name)
		}
	}
	if len(differs) == 0 {
		return headers
	}
	return append(slices.Clip(headers), kafka.Header{Key: tableevent.DiffersHeader, Value: listOf(differs)})
}
