package trace

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
)

// Key has the values of a row's key, by column.
type Key map[string]string

// ParseKey reads a user's key for a table with some key columns. A composite key is a line of CSV,
// with either the values in the key's order, or COLUMN=VALUE pairs.
func ParseKey(text string, columns []string) (Key, error) {
	if len(columns) == 1 {
		return Key{columns[0]: strings.TrimPrefix(text, columns[0]+"=")}, nil
	}
	reader := csv.NewReader(strings.NewReader(text))
	reader.TrimLeadingSpace = true
	parts, err := reader.Read()
	named, ordered := Key{}, Key{}
	for i := 0; i < len(parts) && len(parts) == len(columns); i++ {
		ordered[columns[i]] = parts[i]
		if name, value, found := strings.Cut(parts[i], "="); found && slices.Contains(columns, name) {
			named[name] = value
		}
	}
	switch {
	case err == nil && len(named) == len(columns):
		return named, nil
	case err == nil && len(named) == 0 && len(ordered) > 0:
		return ordered, nil
	}
	return nil, fmt.Errorf("the key has the columns %s: write it as %s=VALUE", strings.Join(columns, ", "),
		strings.Join(columns, "=VALUE,"))
}

// String returns the key as the status writes it, as in "a=1, b=x".
func (k Key) String() string {
	names := make([]string, 0, len(k))
	for name := range k {
		names = append(names, name)
	}
	slices.Sort(names)
	for i, name := range names {
		names[i] += "=" + k[name]
	}
	return strings.Join(names, ", ")
}
