package workerplugins

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// Names returns the names by which a config can select this node's own connectors and parts, sorted.
func Names() (names []string) {
	for _, c := range ownClasses() {
		names = append(names, c.names()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// names includes the short forms that connectors.Lookup and connectors.LookupPart accept.
func (d *Description) names() (names []string) {
	for _, name := range append([]string{d.Class}, d.Aliases...) {
		simple := name[strings.LastIndexByte(name, '.')+1:]
		names = append(names, name, simple)
		for _, ending := range []string{"Connector", "Converter", "Transformation", "Predicate"} {
			if short, ok := strings.CutSuffix(simple, ending); ok {
				names = append(names, short)
			}
		}
	}
	return names
}

// Announced has the Names of each live worker, by its ID. A worker that answers no requests
// for plugins, as in the simulation, announces none and may have any.
type Announced map[string][]string

// Has reports whether a worker has announced all names.
func (a Announced) Has(worker string, names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		_, found := slices.BinarySearch(a[worker], name)
		return !found
	})
}

// Lacks reports whether a worker is known to lack one of the names.
func (a Announced) Lacks(worker string, names ...string) bool {
	return len(a[worker]) > 0 && !a.Has(worker, names...)
}

// AllLack reports whether there are workers, and each lacks one of the names.
func (a Announced) AllLack(names ...string) bool {
	for worker := range a {
		if !a.Lacks(worker, names...) {
			return false
		}
	}
	return len(a) > 0
}

// Find returns a worker that has announced all names, or "".
func (a Announced) Find(names ...string) (found string) {
	for worker := range a {
		if a.Has(worker, names...) {
			found = max(found, worker) // always the same one, whose Java host is then warm
		}
	}
	return found
}

// Needed returns a config's connector class, and its converters, transforms and predicates that come from plugins.
func (a Announced) Needed(given map[string]string) []string {
	names := []string{given[config.ConnectorClass]}
	for key, value := range given {
		var builtIn, plugged bool
		switch list, _, _ := strings.Cut(key, "."); {
		case key == config.KeyConverter || key == config.ValueConverter || key == config.HeaderConverter:
			_, builtIn = convert.Named(value)
			_, plugged = convert.FromPlugin(key, value)
		case (list == smt.Transforms || list == smt.Predicates) && strings.HasSuffix(key, ".type"):
			if _, builtIn = smt.ClassOf(value); !builtIn {
				_, plugged = connectors.LookupPart(connectors.PartTransformation, value)
			}
		default:
			continue
		}
		if name := strings.TrimPrefix(strings.TrimSpace(value), "java:"); plugged || !builtIn && a.Find(name) != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names[1:])
	return names
}
