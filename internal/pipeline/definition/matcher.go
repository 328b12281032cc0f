package definition

import (
	"regexp"
	"slices"

	"github.com/millrace/millrace/internal/api"
)

var matchers textCache[*regexp.Regexp]

// Matcher returns a test of whether any valid pattern matches a schema.table.
func Matcher(patterns ...string) func(table string) bool {
	var key []byte
	for _, p := range patterns {
		key = append(append(key, p...), 0xff) // UTF-8 has no such byte
	}
	compiled := matchers.get(string(key), func() *regexp.Regexp {
		return regexp.MustCompile("^" + AnyOf(patterns...) + "$")
	})
	return compiled.MatchString
}

var AllTables = []string{"*"}

// SumTables returns the patterns of the tables that sums create.
func SumTables(spec api.PipelineSpec) (patterns []string) {
	for _, step := range EveryStep(spec) {
		if table := step.SumTable(); table != "" {
			patterns = append(patterns, Literal(table))
		}
	}
	return patterns
}

// Selection returns a test of whether the pipeline copies a table. Sinks remember tables that were removed.
func Selection(spec api.PipelineSpec) func(table string) bool {
	included, excluded := Matcher(slices.Concat(spec.Tables, SumTables(spec))...), Matcher(spec.Exclude...)
	return func(table string) bool { return (len(spec.Tables) == 0 || included(table)) && !excluded(table) }
}
