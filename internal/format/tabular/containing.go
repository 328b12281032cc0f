package tabular

import (
	"maps"
	"slices"
	"strings"
)

var escapePointer = strings.NewReplacer("~", "~0", "/", "~1")

// ColumnsContaining returns the other columns that contain the values of a declared column. For
// "text from /data/customer", that is the column data. declared has all declarations by name.
func ColumnsContaining(name string, declared map[string]string) (columns []string) {
	placeOf := func(column string) string {
		if d, err := parseDeclaration(column, declared[column]); err == nil && d.from != "" {
			return d.from
		}
		return "/" + escapePointer.Replace(column)
	}
	place, candidates := placeOf(name), slices.Collect(maps.Keys(declared))
	if pointer, isPointer := strings.CutPrefix(place, "/"); isPointer {
		field, _, _ := strings.Cut(pointer, "/")
		candidates = append(candidates, unescapePointer.Replace(field))
	}
	slices.Sort(candidates)
	for _, other := range slices.Compact(candidates) {
		if other != name && strings.HasPrefix(place+"/", placeOf(other)+"/") {
			columns = append(columns, other)
		}
	}
	return columns
}
