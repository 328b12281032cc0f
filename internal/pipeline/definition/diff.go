package definition

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// Diff lists the fields in which two specs differ, without secrets.
func Diff(before, after api.PipelineSpec) []api.KeyChange {
	before.Targets = alignTargets(before.Targets, after.Targets)
	old, now := flatten(before), flatten(after)
	oldShown, nowShown := flatten(HideSecrets(before)), flatten(HideSecrets(after))
	paths := maps.Clone(old)
	maps.Copy(paths, now)
	changes := []api.KeyChange{}
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		if old[path] == nil || now[path] == nil || *old[path] != *now[path] {
			changes = append(changes, api.KeyChange{Key: path, Old: oldShown[path], New: nowShown[path]})
		}
	}
	return changes
}

// alignTargets gives each old target the position that its name has now. Removed ones follow.
func alignTargets(old, now []api.PipelineTarget) []api.PipelineTarget {
	aligned := make([]api.PipelineTarget, len(now))
	for _, t := range old {
		if at := slices.IndexFunc(now, func(n api.PipelineTarget) bool { return NameOf(n) == NameOf(t) }); at >= 0 {
			aligned[at] = t
		} else {
			aligned = append(aligned, t)
		}
	}
	return aligned
}

// flatten returns the values of a spec by their paths.
func flatten(spec api.PipelineSpec) map[string]*string {
	var tree any
	text, _ := json.Marshal(spec) // a spec has only JSON's types
	_ = json.Unmarshal(text, &tree)
	values := map[string]*string{}
	var walk func(path string, node any)
	walk = func(path string, node any) {
		switch node := node.(type) {
		case map[string]any:
			for key, child := range node {
				walk(strings.TrimPrefix(path+"."+key, "."), child)
			}
		case []any:
			for i, child := range node {
				walk(Item(path, i), child)
			}
		default:
			values[path] = new(fmt.Sprint(node))
		}
	}
	walk("", tree)
	return values
}
