package configdef

import (
	"maps"
	"slices"
	"strings"
)

// RowEffect says whether rows that were copied with one value of a key are right for another value.
// A pipeline loads all tables again unless they are.
type RowEffect int

// The effects of a key.
const (
	// RowsUndeclared counts as RowsChange. No built-in key has it.
	RowsUndeclared RowEffect = iota
	// RowsChange is for keys that decide where rows come from, what they contain, or where they go.
	RowsChange
	// RowsStay is for keys such as logins, limits and timeouts.
	RowsStay
)

// RowEffects declares the effects of many keys at once, by their names.
type RowEffects struct {
	Change, Stay []string
	// Unless has the keys with RowsChange and a Key.Harmless.
	Unless map[string]Harmless
}

// Harmless reports whether one change of a key's value leaves the copied rows right.
type Harmless func(before, after string) bool

// From returns a Harmless for changes away from the values. It suits strict values such as fail,
// with which a connector has never changed or skipped a row.
func From(values ...string) Harmless {
	return func(before, _ string) bool {
		return slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, before) })
	}
}

// Declare returns a copy of the spec in which the keys have the effects. It skips names that the
// spec lacks, so that several specs can share one list. A later list overrides an earlier one.
func (s *Spec) Declare(lists ...RowEffects) *Spec {
	out := s.With()
	for _, list := range lists {
		for i := range out.keys {
			switch k := &out.keys[i]; {
			case list.Unless[k.Name] != nil || slices.Contains(list.Change, k.Name):
				k.Rows, k.Harmless = RowsChange, list.Unless[k.Name]
			case slices.Contains(list.Stay, k.Name):
				k.Rows = RowsStay
			}
		}
	}
	return out
}

// ChangesRows reports whether rows that were copied with one config are incomplete or wrong for
// another.
func (s *Spec) ChangesRows(before, after map[string]string) bool {
	before, _ = s.byTheirNames(before)
	after, _ = s.byTheirNames(after)
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after)) {
		k, _ := s.Lookup(name)
		value := func(config map[string]string) string {
			if text, set := config[name]; set || k.NoDefault {
				return text
			}
			return k.Default
		}
		old, next := value(before), value(after)
		if old != next && k.AliasOf == "" && k.Rows != RowsStay && (k.Harmless == nil || !k.Harmless(old, next)) {
			return true
		}
	}
	return false
}

// Undeclared returns the names of the keys that do not say whether they change the rows. An alias
// has the effect of its key.
func (s *Spec) Undeclared() (names []string) {
	for _, k := range s.keys {
		if k.Rows == RowsUndeclared && k.AliasOf == "" {
			names = append(names, k.Name)
		}
	}
	return names
}
