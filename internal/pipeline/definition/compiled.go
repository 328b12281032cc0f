package definition

import (
	"sync"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// Each round of each supervisor reads the definition again, and a plan does so hundreds of times. A
// long mapping takes a tenth of a second to compile, so the results are cached.

// cacheBytesMax bounds the texts in one cache. A full cache is emptied.
const cacheBytesMax = 256 << 10

// textCache has the results of a pure function of a text.
type textCache[T any] struct {
	mu      sync.Mutex // guards: results, bytes
	results map[string]func() T
	bytes   int
}

// get calls compute once for a text. It holds no lock meanwhile, so other texts do not wait.
func (c *textCache[T]) get(text string, compute func() T) T {
	c.mu.Lock()
	result := c.results[text]
	if result == nil {
		if c.results == nil || c.bytes > cacheBytesMax {
			c.results, c.bytes = map[string]func() T{}, 0
		}
		result = sync.OnceValue(compute)
		c.results[text] = result
		c.bytes += len(text)
	}
	c.mu.Unlock()
	return result()
}

type compiledMapping struct {
	mapping *mapping.Mapping
	err     error
}

var (
	mappings textCache[compiledMapping]
	usages   textCache[exprcolumns.Usage]
)

// InspectMapping compiles a mapping for questions about it. Do not run rows through the result,
// because it would keep their tables' types in the cache.
func InspectMapping(text string) (*mapping.Mapping, error) {
	c := mappings.get(text, func() (c compiledMapping) {
		c.mapping, c.err = mapping.Compile(text, SampleCostMax)
		return c
	})
	return c.mapping, c.err
}

// UsageOf is exprcolumns.Analyze. Callers share the result, and must not change its lists.
func UsageOf(text string) exprcolumns.Usage {
	return usages.get(text, func() exprcolumns.Usage { return exprcolumns.Analyze(text) })
}
