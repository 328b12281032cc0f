package pipeline

import (
	"regexp"
	"sync"
)

// matcherBytesMax bounds the text of the cached patterns. A full cache is emptied.
const matcherBytesMax = 256 << 10

// matchers caches compiled patterns, because each round of each supervisor needs them.
var matchers = struct {
	sync.Mutex
	byPatterns map[string]*regexp.Regexp
	bytes      int
}{byPatterns: map[string]*regexp.Regexp{}}

// matcher returns a test of whether any valid pattern matches a schema.table.
func matcher(patterns ...string) func(table string) bool {
	var key []byte
	for _, p := range patterns {
		key = append(append(key, p...), 0xff) // UTF-8 has no such byte
	}
	matchers.Lock()
	defer matchers.Unlock()
	compiled := matchers.byPatterns[string(key)]
	if compiled == nil {
		compiled = regexp.MustCompile("^" + anyOf(patterns...) + "$")
		if matchers.bytes > matcherBytesMax {
			clear(matchers.byPatterns)
			matchers.bytes = 0
		}
		matchers.byPatterns[string(key)] = compiled
		matchers.bytes += len(key)
	}
	return compiled.MatchString
}
