package txcontext

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// separator joins names in the note. No name can contain it.
const separator = "\x00"

// renameGuard finds the columns of the context table that may be excluded ones under new names.
type renameGuard struct {
	// columns has the names of the last row in which no excluded column had vanished.
	columns string
}

// suspects returns the new columns of a table that has lost an excluded one. t may be nil.
func (g *renameGuard) suspects(t *record.Table, exclude []string) []string {
	if t == nil || len(exclude) == 0 {
		return nil
	}
	known, present := strings.Split(g.columns, separator), make([]string, len(t.Columns))
	for i := range t.Columns {
		present[i] = t.Columns[i].Name
	}
	hasVanished := func(name string) bool { return hasName(exclude, name) && !hasName(present, name) }
	if !slices.ContainsFunc(known, hasVanished) {
		g.columns = strings.Join(present, separator)
		return nil
	}
	return slices.DeleteFunc(present, func(name string) bool { return hasName(known, name) || hasName(exclude, name) })
}

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(name, other) })
}
