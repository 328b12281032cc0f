package definition

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// This file handles a target's layout: the sort order and the partitions of its tables.

type layouts = map[string]api.TableLayout

// OrderOf returns a layout's sort columns as a list with commas.
func OrderOf(l api.TableLayout) string { return strings.Join(l.OrderBy, ", ") }

// PartitionOf returns a layout's partitioning.
func PartitionOf(l api.TableLayout) string { return l.PartitionBy }

// EncodeLayouts returns TargetRequest.OrderBy or PartitionBy.
func EncodeLayouts(all layouts, setting func(api.TableLayout) string) string {
	var lines []string
	for _, pattern := range slices.SortedFunc(maps.Keys(all), bySpecificity) {
		if value := setting(all[pattern]); value != "" {
			lines = append(lines, expression(pattern)+" => "+value)
		}
	}
	return strings.Join(lines, "\n")
}

func checkColumn(path, name string) error {
	if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, ",") {
		return invalid(path, "write one column in each entry, as in [country, created_at]")
	}
	return checkText(path, name)
}

// checkLayouts checks the form of a target's layout. The sink's config key checks the functions.
func checkLayouts(path string, all layouts) error {
	for _, pattern := range slices.Sorted(maps.Keys(all)) {
		path, l := path+"."+pattern, all[pattern]
		if len(l.OrderBy) == 0 && l.PartitionBy == "" {
			return invalid(path, "the entry needs order_by or partition_by")
		}
		if err := cmp.Or(CheckPattern(path, pattern), each(path+".order_by", l.OrderBy, checkColumn),
			checkText(path+".partition_by", l.PartitionBy)); err != nil {
			return err
		}
	}
	return checkCount(path, len(all), 0, routesMax)
}

// AroundColumn matches the parts of a partition that are not its column.
var AroundColumn = regexp.MustCompile(`^.*[(,]\s*|\s*\)\s*$`)

// ChangedLayouts returns the patterns whose entries differ.
func ChangedLayouts(before, after layouts) []string {
	return changedKeys(before, after, func(a, b api.TableLayout) bool {
		return a.PartitionBy == b.PartitionBy && slices.Equal(a.OrderBy, b.OrderBy)
	})
}

func changedKeys[V any](before, after map[string]V, equal func(a, b V) bool) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return equal(before[key], after[key]) })
}

// ChangedChoices returns the patterns of the tables that a change of types or layout affects.
// A type of the source can be in any table.
func ChangedChoices(before, after Target) []string {
	changed := map[string]string{}
	for _, key := range changedKeys(before.Types, after.Types, func(a, b string) bool { return a == b }) {
		changed[key] = ""
	}
	patterns := ChangedLayouts(before.Layout, after.Layout)
	for _, r := range TypeRules(changed) {
		patterns = append(patterns, r.Tables)
	}
	return patterns
}

// KeepChoicesOf gives the targets their earlier types and layout, if they convert single tables
// when these are loaded. Such a target keeps its connectors.
func (d *Definition) KeepChoicesOf(before *Definition) {
	for _, old := range before.Targets {
		if at := slices.Index(d.TargetNames(), old.Name); at >= 0 && d.Targets[at].Endpoint.Target.Layouts {
			d.Targets[at].Types, d.Targets[at].Layout = old.Types, old.Layout
		}
	}
}
