package contracts

import (
	"slices"
	"strings"
	"sync"
)

const (
	// generationBytes is the size of the values that Recent keeps at least (I8).
	generationBytes = 4 << 20
	// hiddenBytesMax is the length of the part of a value that Recent looks for.
	hiddenBytesMax = 256
	// Placeholder replaces a protected value in a text.
	Placeholder = "(protected)"
)

// Recent remembers the latest protected values, to remove them from errors and from the output of
// functions. It is safe for concurrent use.
//
// Rows are frequent and texts are rare, so Add only copies, and Hide builds the index.
type Recent struct {
	mu           sync.Mutex // guards: newer, older
	newer, older *generation
}

type generation struct {
	text []byte
	ends []int32
	// indexed counts the values that are in the set. lengths are those of its values, the longest first.
	indexed int
	set     map[string]bool
	lengths []int
}

// Add copies values.
func (r *Recent) Add(values [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer == nil || len(r.newer.text) >= generationBytes {
		r.newer, r.older = r.older.emptied(), r.newer
	}
	for _, value := range values {
		if len(value) >= DistinctBytesMin {
			r.newer.text = append(r.newer.text, value[:min(len(value), hiddenBytesMax)]...)
			r.newer.ends = append(r.newer.ends, int32(len(r.newer.text))) //nolint:gosec // a batch is far smaller
		}
	}
}

// emptied returns an empty generation with the memory of g, which may be nil.
func (g *generation) emptied() *generation {
	if g == nil {
		return &generation{}
	}
	return &generation{text: g.text[:0], ends: g.ends[:0]}
}

// Hide replaces the remembered values in a text.
func (r *Recent) Hide(text string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.older.hide(r.newer.hide(text))
}

func (g *generation) hide(text string) string {
	if g == nil {
		return text
	}
	g.index()
	var out strings.Builder
	copied := 0
	for at := 0; at < len(text); at++ {
		found := slices.IndexFunc(g.lengths, func(n int) bool { return at+n <= len(text) && g.set[text[at:at+n]] })
		if found >= 0 {
			out.WriteString(text[copied:at])
			out.WriteString(Placeholder)
			copied = at + g.lengths[found]
			at = copied - 1
		}
	}
	if copied == 0 {
		return text
	}
	return out.String() + text[copied:]
}

func (g *generation) index() {
	if g.set == nil {
		g.set = map[string]bool{}
	}
	for ; g.indexed < len(g.ends); g.indexed++ {
		start := int32(0)
		if g.indexed > 0 {
			start = g.ends[g.indexed-1]
		}
		value := string(g.text[start:g.ends[g.indexed]])
		g.set[value] = true
		if !slices.Contains(g.lengths, len(value)) {
			g.lengths = append(g.lengths, len(value))
			slices.SortFunc(g.lengths, func(a, b int) int { return b - a })
		}
	}
}
