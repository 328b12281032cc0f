package smt

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys.
const (
	Transforms = "transforms"
	Predicates = "predicates"
)

const (
	apache   = "org.apache.kafka.connect.transforms."
	debezium = "io.debezium.transforms."
)

// class is one transform or predicate that a config can name.
type class struct {
	// name is without package; pkg is the package of the class in Kafka Connect.
	name, pkg string
	// halves: the class exists as name$Key and name$Value.
	halves bool
	doc    string
	spec   *configdef.Spec
	// keys makes the spec where another package's is needed for it.
	keys func() *configdef.Spec
	// stage: it works on messages, and the worker runs it.
	stage bool
	// build makes the transform; what is wrong with keys in combination comes back with the keys' own names.
	build func(b builder) (transform, []configdef.Problem)
	// test makes the predicate.
	test func(v configdef.Values) predicate
	// plugin, if set, runs the class, which then has neither build nor test.
	plugin *connectors.Part
}

// builder is what a transform is made of.
type builder struct {
	configdef.Values
	part part
	opts Options
}

// wrong is the problem of one key.
func wrong(key, value, format string, args ...any) []configdef.Problem {
	return []configdef.Problem{configdef.Invalid(key, value, fmt.Sprintf(format, args...))}
}

func (c *class) specs() *configdef.Spec {
	if c.keys != nil {
		return c.keys()
	}
	return c.spec
}

// names are those that a config may use for the class, the full one first.
func (c *class) names() []string {
	suffixes := []string{""}
	if c.halves {
		suffixes = []string{"$Key", "$Value"}
	}
	var out []string
	for _, s := range suffixes {
		out = append(out, c.pkg+c.name+s, c.name+s)
	}
	return out
}

// find looks a class up by what .type says.
func find(classes []*class, name string) (*class, part, bool) {
	base, half, halved := strings.Cut(name, "$")
	for _, c := range classes {
		if base != c.name && base != c.pkg+c.name || c.halves != halved {
			continue
		}
		switch {
		case !halved:
			return c, whole, true
		case half == "Key":
			return c, key, true
		case half == "Value":
			return c, value, true
		}
	}
	return nil, whole, false
}

// framework are the keys that each transform has beside its own.
var framework = configdef.New(
	configdef.Key{Name: "type", Type: configdef.Class, Required: true, Importance: configdef.High, Doc: "Class of the transform, with or without its package."},
	configdef.Key{Name: "predicate", Type: configdef.String, Default: "", Doc: "Name of the predicate that selects the records for the transform; all others skip it. Empty: all records."},
	configdef.Key{Name: "negate", Type: configdef.Boolean, Default: "false", Doc: "Whether to select the records for which the predicate is false."},
	configdef.Key{
		Name: "plugin.version", Type: configdef.String, Default: "", Hidden: true,
		Doc: "Accepted for existing configs. There is only one version.",
	},
)

var predicateFramework = configdef.New(
	configdef.Key{Name: "type", Type: configdef.Class, Required: true, Importance: configdef.High, Doc: "Class of the predicate, with or without its package."},
	configdef.Key{
		Name: "plugin.version", Type: configdef.String, Default: "", Hidden: true,
		Doc: "Accepted for existing configs. There is only one version.",
	},
)

// Keys are what a connector's spec holds for transforms and predicates.
func Keys() []configdef.Key {
	return []configdef.Key{
		{
			Name: Transforms, Type: configdef.List, Default: "", ItemsMax: aliasesMax, Importance: configdef.Low,
			Group: "Transforms", Width: configdef.WidthLong, Example: "route,unwrap",
			Doc: "Names of the single message transforms, in the order in which they process each record. Set the class of each in transforms.<name>.type; the page transforms.md lists the classes. At most 100.",
		},
		{Name: "transforms.", Type: configdef.String, Prefix: true, Importance: configdef.Low, Group: "Transforms", Doc: "transforms.<name>.type, .predicate and .negate, and the settings of its class."},
		{
			Name: Predicates, Type: configdef.List, Default: "", ItemsMax: aliasesMax, Importance: configdef.Low,
			Group: "Predicates", Width: configdef.WidthLong,
			Doc: "Names of the predicates for transforms.<name>.predicate.",
		},
		{Name: "predicates.", Type: configdef.String, Prefix: true, Importance: configdef.Low, Group: "Predicates", Doc: "predicates.<name>.type, and the settings of its class."},
	}
}

// item is a transform or predicate of a config, with its keys parsed.
type item struct {
	alias, prefix string
	class         *class
	part          part
	values        configdef.Values
	given         map[string]string // of a plugin's class: all of its settings
	ok            bool
}

// parse reads a config's transforms and predicates.
func parse(given map[string]string, o Options) ([]step, []configdef.Problem) {
	predicates, problems := items(given, Predicates, predicateClasses, predicateFramework)
	transforms, more := items(given, Transforms, transformClasses, framework)
	problems = append(problems, more...)
	byName := map[string]item{}
	for _, p := range predicates {
		byName[p.alias] = p
	}
	var steps []step
	for i, t := range transforms {
		if !t.ok {
			continue
		}
		if t.class.stage {
			_, bad := t.class.build(builder{t.values, t.part, o})
			problems = append(problems, prefixed(append(bad, misplaced(transforms, i, o.Source)...), t.prefix)...)
			continue
		}
		s := step{alias: t.alias, negate: t.values.Bool("negate")}
		if t.class.plugin != nil {
			s.transform = t.plug(o.Source)
		} else {
			made, bad := t.class.build(builder{t.values, t.part, o})
			s.transform, problems = made, append(problems, prefixed(bad, t.prefix)...)
		}
		if name := t.values.String("predicate"); name != "" {
			p, known := byName[name]
			if !known {
				cause := fmt.Sprintf("unknown predicate; predicates lists %v", slices.Sorted(maps.Keys(byName)))
				problems = append(problems, configdef.Invalid(t.prefix+"predicate", name, cause))
			}
			if p.ok && p.class.plugin != nil {
				s.whenPlugin = p.plug(o.Source)
			} else if p.ok {
				s.when = p.class.test(p.values)
			}
		} else if s.negate {
			problems = append(problems, prefixed(wrong("negate", "true", "there is no predicate to negate; set %spredicate", t.prefix), t.prefix)...)
		}
		steps = append(steps, s)
	}
	return steps, problems
}

// aliasesMax bounds a list of transforms or predicates that a request brings: people use up to some twenty.
const aliasesMax = 100

// items reads the list under key, and the settings of each of its members.
func items(given map[string]string, list string, classes []*class, common *configdef.Spec) ([]item, []configdef.Problem) {
	var aliases []string
	var problems []configdef.Problem
	own := map[string]map[string]string{}
	for alias := range strings.SplitSeq(given[list], ",") {
		alias = strings.TrimSpace(alias)
		switch {
		case alias == "":
		case own[alias] == nil:
			own[alias] = map[string]string{}
			aliases = append(aliases, alias)
		case len(problems) == 0: // one is enough: the list may have it a thousand times
			problems = wrong(list, configdef.Short(given[list]), "Duplicate alias provided: %s", alias)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(given)) {
		rest, ok := strings.CutPrefix(k, list+".")
		if !ok {
			continue
		}
		known := false
		for at, c := range rest { // an alias may have dots
			if of := own[rest[:at]]; c == '.' && of != nil {
				of[rest[at+1:]], known = given[k], true
			}
		}
		if !known {
			problems = append(problems, configdef.Problem{Key: k, Value: given[k], Message: fmt.Sprintf("Unknown configuration key %q: %s lists %v.", k, list, aliases)})
		}
	}
	var out []item
	for _, a := range aliases {
		it, bad := read(own[a], list, a, classes, common)
		out = append(out, it)
		problems = append(problems, bad...)
	}
	return out, problems
}

// read reads one transform or predicate by its own settings.
func read(own map[string]string, list, alias string, classes []*class, common *configdef.Spec) (item,
	[]configdef.Problem,
) {
	prefix := list + "." + alias + "."
	it := item{alias: alias, prefix: prefix}
	name, typed := own["type"]
	c, p, ok := find(classes, name)
	if !ok {
		if c, ok := pluginClass(list, name); ok { // the plugin checks its own settings
			v, bad := common.Parse(own)
			it.class, it.values, it.given, it.ok = c, v, own, len(bad) == 0
			return it, prefixed(bad, prefix)
		}
		if !typed {
			return it, []configdef.Problem{configdef.Missing(prefix + "type")}
		}
		var known []string
		for _, c := range classes {
			for i, n := range c.names() {
				if i%2 == 1 {
					known = append(known, n)
				}
			}
		}
		return it, prefixed(wrong("type", name, "unknown class; known are %s", strings.Join(known, ", ")), prefix)
	}
	spec := c.specs().With(common)
	v, bad := spec.Parse(own)
	bad = append(bad, spec.Unknown(own)...)
	it.class, it.part, it.values, it.ok = c, p, v, len(bad) == 0
	return it, prefixed(bad, prefix)
}

// prefixed binds problems of a transform's own keys to the keys as the config has them.
func prefixed(problems []configdef.Problem, prefix string) []configdef.Problem {
	for i, p := range problems {
		problems[i] = p.WithKey(prefix + p.Key)
	}
	return problems
}

// SpecOf declares the keys of the transforms and predicates that a config has, as the config writes them.
func SpecOf(given map[string]string) *configdef.Spec {
	var keys []configdef.Key
	for _, list := range []struct {
		name, one string
		classes   []*class
		common    *configdef.Spec
	}{{Transforms, "Transforms: ", transformClasses, framework}, {Predicates, "Predicates: ", predicateClasses, predicateFramework}} {
		members, _ := items(given, list.name, list.classes, list.common)
		for _, m := range members {
			spec := list.common
			if m.class != nil {
				spec = list.common.With(m.class.specs())
			}
			for _, k := range spec.Declare(rowEffects).Keys() {
				k.Group, k.Display, k.Name = list.one+m.alias, k.Name, m.prefix+k.Name
				if k.DeprecatedBy != "" {
					k.DeprecatedBy = m.prefix + k.DeprecatedBy
				}
				keys = append(keys, k)
			}
		}
	}
	return configdef.New(keys...)
}
