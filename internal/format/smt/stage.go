package smt

import (
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// A stage is a transform that works on messages as they are in the topic, and not on records. Stages
// are the last transforms of a source, and the first ones of a sink. The worker runs each as the
// transform connector runs a function.

const (
	// transformer is the connector class whose keys a stage's are.
	transformer    = "transform"
	functionPrefix = "function."
	// output is the one that it needs and a stage has no use for.
	output       = "transform.output.topic"
	mapping      = "transform.mapping"
	mappingCost  = "transform.mapping.cost.max"
	selectPrefix = "transform.select."
	expression   = "expression"
	costMax      = "cost.max"
	accepted     = "function.renames.accepted"
	enumNames    = "function.enum.names"
)

var (
	tablesKey = configdef.Key{
		Name: "tables", Type: configdef.String, Default: "",
		Check: func(pattern string) error { _, err := regexp.Compile(pattern); return err },
		Doc:   "Regular expression for the tables to process, as in transform.tables. Empty: all.",
	}
	oldRowsKey = configdef.Key{
		Name: "old.rows", Type: configdef.String, Default: "", Check: tablesKey.Check, Rows: configdef.RowsStay,
		Doc: "Pipelines set this key, as transform.old.rows.",
	}
	deletesKey = configdef.Key{
		Name: "deletes", Type: configdef.Boolean, Default: "false",
		Doc: "Whether a row mapping also gets deletes, as in transform.mapping.deletes.",
	}
)

var functionStage = &class{
	name: "function", stage: true,
	doc:   "Runs a function on a source's messages before they are written, or on a sink's messages before they are read. It replaces a transform connector and its topic.",
	keys:  sync.OnceValue(func() *configdef.Spec { return functionKeys() }),
	build: func(b builder) (transform, []configdef.Problem) { return nil, soundFunction(b.Given()) },
}

var mappingStage = &class{
	name: "mapping", stage: true,
	doc: "Like the transform function, but with a CEL expression that the worker evaluates.",
	spec: configdef.New(
		configdef.Key{Name: expression, Type: configdef.String, Required: true, Importance: configdef.High, Width: configdef.WidthLong, Example: `value.type == "DELETE" ? drop : keep`, Doc: "CEL expression that decides what happens to each message, as in transform.mapping of a transform connector."},
		configdef.Key{Name: costMax, Type: configdef.Long, Default: "1000000", HasMin: true, Min: 1, Doc: "Largest number of steps for one message, as in transform.mapping.cost.max."},
		tablesKey, deletesKey, oldRowsKey,
		configdef.Key{
			Name: accepted, Type: configdef.List, Default: "",
			Doc: "New fields of a source of records, as TABLE.COLUMN or *, that replace no column of the mapping.",
		},
		configdef.Key{
			Name: enumNames, Type: configdef.Boolean, Default: "false", Rows: configdef.RowsChange,
			Doc: "Whether a mapping of whole messages sees the names of ENUM and SET values, as in a transform connector.",
		},
	),
	build: func(b builder) (transform, []configdef.Problem) {
		var out []configdef.Problem
		for _, p := range parseStage(stageConfig("mapping", b.Given())) {
			out = append(out, p.WithKey(expression))
		}
		return nil, out
	},
}

var selectStage = &class{
	name: "select", stage: true,
	doc: "Passes the changes that have certain origins and meet a condition, each as a message with its row's key.",
	spec: configdef.New(
		configdef.Key{Name: "origins", Type: configdef.List, Required: true, Doc: "As transform.select.origins."},
		configdef.Key{Name: "when", Type: configdef.String, Default: "", Doc: "As transform.select.when."},
		configdef.Key{Name: "format", Type: configdef.String, Default: "", Doc: "As transform.select.format."},
	),
	build: func(b builder) (transform, []configdef.Problem) {
		problems := parseStage(stageConfig("select", b.Given()))
		for i := range problems {
			problems[i].Key = strings.TrimPrefix(problems[i].Key, selectPrefix)
		}
		return nil, problems
	},
}

func isStage(kind string) bool { return kind == "function" || kind == "mapping" || kind == "select" }

// functionKeys are those of the transform connector that are a function's.
func functionKeys() *configdef.Spec {
	var keys []configdef.Key
	if p, ok := connectors.Lookup(transformer); ok {
		for _, k := range p.Spec.Keys() {
			if strings.HasPrefix(k.Name, functionPrefix) {
				keys = append(keys, k)
			}
		}
	}
	return configdef.New(append(keys, tablesKey, oldRowsKey)...)
}

func soundFunction(given map[string]string) []configdef.Problem {
	if given["function.name"]+given["function.command"]+given["function.address"] == "" {
		return []configdef.Problem{configdef.Problem{Key: "function.name"}.WithMessage(
			"Must configure one of %s, %s or %s", configdef.Ref("function.name"), configdef.Ref("function.command"),
			configdef.Ref("function.address"))}
	}
	return parseStage(stageConfig("function", given))
}

func parseStage(given map[string]string) []configdef.Problem {
	p, ok := connectors.Lookup(transformer)
	if !ok {
		return nil
	}
	_, problems := p.Spec.Parse(given)
	return problems
}

// stageConfig is the config that a transform connector would have; own are the stage's keys without their prefix.
func stageConfig(kind string, own map[string]string) map[string]string {
	out := map[string]string{output: "none"}
	if tables := own[tablesKey.Name]; tables != "" {
		out["transform.tables"] = tables
	}
	if tables := own[oldRowsKey.Name]; tables != "" {
		out["transform.old.rows"] = tables
	}
	if kind == "mapping" {
		if deletes := own[deletesKey.Name]; deletes != "" {
			out["transform.mapping.deletes"] = deletes
		}
		for _, key := range []string{accepted, enumNames} {
			if own[key] != "" {
				out[key] = own[key]
			}
		}
		out[mapping] = own[expression]
		if own[costMax] != "" {
			out[mappingCost] = own[costMax]
		}
		return out
	}
	if kind == "select" {
		out[selectPrefix+"origins"], out[selectPrefix+"when"] = own["origins"], own["when"]
		if own["format"] != "" {
			out[selectPrefix+"format"] = own["format"]
		}
		return out
	}
	for k, v := range own {
		if strings.HasPrefix(k, functionPrefix) {
			out[k] = v
		}
	}
	return out
}

// Stages yields the alias of each of a connector's stages, with the config that a transform connector
// would have.
func Stages(given map[string]string) iter.Seq2[string, map[string]string] {
	return func(yield func(string, map[string]string) bool) {
		for alias := range strings.SplitSeq(given[Transforms], ",") {
			alias = strings.TrimSpace(alias)
			own := map[string]string{}
			for k, v := range given {
				if rest, ok := strings.CutPrefix(k, Transforms+"."+alias+"."); ok {
					own[rest] = v
				}
			}
			if isStage(own["type"]) && !yield(alias, stageConfig(own["type"], own)) {
				return
			}
		}
	}
}

// Stage returns the config of a connector's first stage, or nil if it has none.
func Stage(given map[string]string) map[string]string {
	for _, config := range Stages(given) {
		return config
	}
	return nil
}

// WithoutStage returns a copy of a connector's config without its stages, for those who run the other transforms
// and know nothing of stages.
func WithoutStage(given map[string]string) map[string]string {
	out := maps.Clone(given)
	var left []string
	for alias := range strings.SplitSeq(given[Transforms], ",") {
		alias = strings.TrimSpace(alias)
		prefix := Transforms + "." + alias + "."
		if !isStage(given[prefix+"type"]) {
			left = append(left, alias)
			continue
		}
		maps.DeleteFunc(out, func(k, _ string) bool { return strings.HasPrefix(k, prefix) })
	}
	if given[Transforms] != "" {
		out[Transforms] = strings.Join(left, ",")
	}
	return out
}

// misplaced says where a stage can't be: other transforms see records, which there are none of on its other side.
func misplaced(list []item, i int, source bool) []configdef.Problem {
	t := &list[i]
	if t.values.String("predicate") != "" {
		return wrong("predicate", t.values.String("predicate"), "a %s processes messages, not records, so it cannot have a predicate: put the condition into the function or expression", t.class.name)
	}
	onRecords := func(other item) bool { return other.ok && !other.class.stage }
	isFunction := func(other item) bool { return other.ok && other.class.name == "function" }
	switch {
	case isFunction(*t) && slices.ContainsFunc(list[:i], isFunction):
		return wrong("type", t.class.name, "a source or sink can have only one function; use a transform connector")
	case source && slices.ContainsFunc(list[i:], onRecords):
		return wrong("type", t.class.name, "in a source, it must be the last transform, because it processes messages in their final format")
	case !source && slices.ContainsFunc(list[:i], onRecords):
		return wrong("type", t.class.name, "in a sink, it must be the first transform, because it processes messages as they are in the topic")
	}
	return nil
}
