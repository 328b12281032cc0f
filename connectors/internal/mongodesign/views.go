package mongodesign

import (
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// attachViews adds each view to the design of its collection. It returns the names of the views that
// read a collection without a design.
func attachViews(designs map[string]Design, views []Spec) (omitted []string) {
	roots := map[string]string{}
	for name := range designs {
		roots[name] = name
	}
	isUnknown := func(name string) bool { return roots[name] == "" }
	for known := 0; known < len(roots); {
		known = len(roots)
		for _, view := range views {
			if !isUnknown(Name(view)) || slices.ContainsFunc(Inputs(view), isUnknown) {
				continue
			}
			on, _ := Get(view, "viewOn").(string)
			d := designs[roots[on]]
			d.Views = append(d.Views, view)
			designs[roots[on]], roots[Name(view)] = d, roots[on]
		}
	}
	for _, view := range views {
		if isUnknown(Name(view)) {
			omitted = append(omitted, Name(view))
		}
	}
	return omitted
}

// Inputs returns the collections and views that a view reads.
func Inputs(view Spec) (names []string) {
	RenameView(Without(view, "name"), func(name string) string {
		names = append(names, name)
		return name
	})
	return names
}

// RenameView returns a copy of a view with other names for itself and its inputs.
func RenameView(view Spec, rename func(string) string) Spec {
	out := slices.Clone(view)
	for i, e := range out {
		if name, ok := e.Value.(string); ok && slices.Contains([]string{"name", "viewOn", "from", "coll"}, e.Key) {
			out[i].Value = rename(name)
		} else if e.Key == "pipeline" {
			out[i].Value = renameInStages(e.Value, rename)
		}
	}
	return out
}

func renameInStages(pipeline any, rename func(string) string) bson.A {
	stages, _ := pipeline.(bson.A)
	out := append(bson.A{}, stages...)
	for i := range out {
		stage, _ := out[i].(bson.D)
		if len(stage) != 1 {
			continue
		}
		operator, value := stage[0].Key, stage[0].Value
		arguments, _ := value.(bson.D)
		switch operator {
		case "$lookup", "$graphLookup", "$unionWith":
			if name, short := value.(string); short {
				value = rename(name)
			} else {
				value = RenameView(arguments, rename)
			}
		case "$facet":
			facets := slices.Clone(arguments)
			for j := range facets {
				facets[j].Value = renameInStages(facets[j].Value, rename)
			}
			value = facets
		}
		out[i] = bson.D{{Key: operator, Value: value}}
	}
	return out
}
