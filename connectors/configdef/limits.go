package configdef

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Limits of a config that a request brings. They are above what people use, and keep the time of its checks far below
// a second.
const (
	// KeysMax is how many keys a config may have.
	KeysMax = 2000
	// ListMax is how many items a LIST may have, unless its key says otherwise.
	ListMax = 10_000
)

// shownMax is how much of a value messages show, in bytes.
const shownMax = 1000

// Short returns a value as messages show it: of a long one the beginning, and its size.
func Short(value string) string {
	if len(value) <= shownMax {
		return value
	}
	end := shownMax
	for end > 0 && !utf8.RuneStart(value[end]) {
		end--
	}
	return fmt.Sprintf("%s… (%d bytes)", value[:end], len(value))
}

// TooLong returns the lists of a config that are longer than their keys allow. Such a config should not be looked at
// further: its checks would take long.
func (s *Spec) TooLong(given map[string]string) []Problem {
	var out []Problem
	for _, k := range s.keys {
		limit := k.ItemsMax
		if limit == 0 {
			limit = ListMax
		}
		if text := given[k.Name]; k.Type == List && strings.Count(text, ",") >= limit {
			cause := fmt.Sprintf("the list has %d items; at most %d are allowed", strings.Count(text, ",")+1, limit)
			out = append(out, Invalid(k.Name, Short(text), cause))
		}
	}
	return out
}
