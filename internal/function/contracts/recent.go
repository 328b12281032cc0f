package contracts

import (
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/millrace/millrace/internal/format/redact"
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
	// starts has the first bytes of each value, which spares most places of a text the other lookups.
	starts map[string]bool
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

// Hide replaces the remembered values in a text, also in the escaped forms that package redact knows.
func (r *Recent) Hide(text string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	matches := redact.Find(text, func(view string) []redact.Match {
		return r.older.appendMatches(r.newer.appendMatches(nil, view), view)
	})
	if len(matches) == 0 {
		return text
	}
	// A text can pass here twice, and a short value can be a part of a key's placeholder by chance.
	kept := placeholders.FindAllStringIndex(text, -1)
	return redact.Replace(text, slices.DeleteFunc(matches, func(m redact.Match) bool {
		next := sort.Search(len(kept), func(i int) bool { return kept[i][0] > m.From })
		return next > 0 && m.To <= kept[next-1][1]
	}))
}

// appendMatches appends the longest value at each place of a text. g may be nil.
func (g *generation) appendMatches(matches []redact.Match, text string) []redact.Match {
	if g == nil {
		return matches
	}
	g.index()
	for at := 0; at+DistinctBytesMin <= len(text); at++ {
		if !g.starts[text[at:at+DistinctBytesMin]] {
			continue
		}
		found := slices.IndexFunc(g.lengths, func(n int) bool { return at+n <= len(text) && g.set[text[at:at+n]] })
		if found >= 0 {
			matches = append(matches, redact.Match{From: at, To: at + g.lengths[found], With: Placeholder})
		}
	}
	return matches
}

func (g *generation) index() {
	if g.set == nil {
		g.set, g.starts = map[string]bool{}, map[string]bool{}
	}
	for ; g.indexed < len(g.ends); g.indexed++ {
		start := int32(0)
		if g.indexed > 0 {
			start = g.ends[g.indexed-1]
		}
		value := string(g.text[start:g.ends[g.indexed]])
		g.addToSet(value)
		if !strings.Contains(value, "\n") {
			continue
		}
		for line := range strings.Lines(value) { // logs split a text into lines, and stack traces indent them
			g.addToSet(strings.TrimSpace(line))
		}
	}
}

func (g *generation) addToSet(value string) {
	if len(value) < DistinctBytesMin {
		return
	}
	g.set[value], g.starts[value[:DistinctBytesMin]] = true, true
	if !slices.Contains(g.lengths, len(value)) {
		g.lengths = append(g.lengths, len(value))
		slices.SortFunc(g.lengths, func(a, b int) int { return b - a })
	}
}
