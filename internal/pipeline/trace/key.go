package trace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Key has the values of a row's key, by column. They are escaped as in change.Row.KeyLabel.
type Key map[string]string

const nullText = `\N`

var (
	escapes   = strings.NewReplacer(`\`, `\\`, ",", `\,`, "\x00", `\0`)
	unescapes = strings.NewReplacer(`\\`, `\`, `\,`, ",", `\0`, "\x00")
)

// ParseKey reads a user's key for a table with some key columns. It reverses change.Row.KeyLabel. It also
// takes the pairs in any order and without spaces, or only the values in the key's order.
func ParseKey(text string, columns []string) (Key, error) {
	if len(columns) == 1 {
		return Key{columns[0]: normalize(strings.TrimPrefix(text, columns[0]+"="))}, nil
	}
	key := parsePairs(text, columns)
	if key == nil {
		key = parseValues(text, columns)
	}
	if key == nil {
		return nil, fmt.Errorf(`the key has the columns %s: write it as %s=VALUE, with \, for a comma in a value`,
			strings.Join(columns, ", "), strings.Join(columns, "=VALUE,"))
	}
	return key, nil
}

// parsePairs returns nil unless the text names each column once. A label does not escape names, so they
// are matched before the text is split, and in the label's order.
func parsePairs(text string, columns []string) Key {
	key, left := Key{}, slices.Sorted(slices.Values(columns))
	for hasMore := true; hasMore; {
		at := slices.IndexFunc(left, func(name string) bool {
			return strings.HasPrefix(text, " "+name+"=") || strings.HasPrefix(text, name+"=")
		})
		if at < 0 {
			return nil
		}
		name := left[at]
		rest, hasSpace := strings.CutPrefix(text, " "+name+"=")
		if !hasSpace {
			rest = text[len(name)+1:]
		}
		key[name], text, hasMore = cutValue(rest)
		left = slices.Delete(left, at, at+1)
	}
	if len(left) > 0 {
		return nil
	}
	return key
}

// parseValues returns nil unless the text has one value for each column, and names none.
func parseValues(text string, columns []string) Key {
	key, hasMore := Key{}, true
	for _, column := range columns {
		text = strings.TrimPrefix(text, " ")
		isPair := slices.ContainsFunc(columns, func(name string) bool { return strings.HasPrefix(text, name+"=") })
		if isPair || !hasMore {
			return nil
		}
		key[column], text, hasMore = cutValue(text)
	}
	if hasMore {
		return nil
	}
	return key
}

// cutValue cuts a text at its first comma that is not escaped.
func cutValue(text string) (value, rest string, found bool) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case ',':
			return normalize(text[:i]), text[i+1:], true
		}
	}
	return normalize(text), "", false
}

// normalize adds the escapes that a user may leave out where the meaning is clear.
func normalize(value string) string {
	if value == nullText {
		return value
	}
	return escapes.Replace(unescapes.Replace(value))
}

// Value returns a column's value without escapes.
func (k Key) Value(column string) string { return unescapes.Replace(k[column]) }

// String returns the key as change.Row.KeyLabel does, as in "a=1, b=x".
func (k Key) String() string {
	names := slices.Sorted(maps.Keys(k))
	for i, name := range names {
		names[i] += "=" + k[name]
	}
	return strings.Join(names, ", ")
}
