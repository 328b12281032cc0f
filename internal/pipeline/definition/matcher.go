package definition

import (
	"regexp"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/api"
)

// matcherBytesMax bounds the text of the cached patterns. A full cache is emptied.
const matcherBytesMax = 256 << 10

// matchers caches compiled patterns, because each round of each supervisor needs them.
var matchers = struct {
	sync.Mutex
	byPatterns map[string]*regexp.Regexp
	bytes      int
}{byPatterns: map[string]*regexp.Regexp{}}

// Matcher returns a test of whether any valid pattern matches a schema.table.
func Matcher(patterns ...string) func(table string) bool {
	var key []byte
	for _, p := range patterns {
		key = append(append(key, p...), 0xff) // UTF-8 has no such byte
	}
	matchers.Lock()
	defer matchers.Unlock()
	compiled := matchers.byPatterns[string(key)]
	if compiled == nil {
		compiled = regexp.MustCompile("^" + AnyOf(patterns...) + "$")
		if matchers.bytes > matcherBytesMax {
			clear(matchers.byPatterns)
			matchers.bytes = 0
		}
		matchers.byPatterns[string(key)] = compiled
		matchers.bytes += len(key)
	}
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
