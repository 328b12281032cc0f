package definition

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// JoinList joins the parts that are not empty with commas.
func JoinList(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ",")
}

// Merge joins defaults and overrides. It leaves out empty defaults.
func Merge(defaults, overrides Settings) Settings {
	maps.DeleteFunc(defaults, func(_, value string) bool { return value == "" })
	maps.Copy(defaults, overrides)
	return defaults
}

// Enumerate lists the first few distinct names.
func Enumerate(names []string) string {
	const most = 5
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// SplitList returns the items of a list with commas.
func SplitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
