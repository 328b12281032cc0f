package smt

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// A stage is a transform that works on messages, as they are on the topic, and not on records: the last one of a source, the first one of a sink. The worker runs
// it as the transform connector runs a function; here are its keys.

const (
	// transformer is the connector class whose keys a stage's are.
	transformer    = "transform"
	functionPrefix = "function."
	// output is the one that it needs and a stage has no use for.
	output      = "transform.output.topic"
	mapping     = "transform.mapping"
	mappingCost = "transform.mapping.cost.max"
	expression  = "expression"
	costMax     = "cost.max"
)

var (
	tablesKey = configdef.Key{
		Name: "tables", Type: configdef.String, Default: "",
		Check: func(pattern string) error { _, err := regexp.Compile(pattern); return err },
		Doc:   "Regular expression for the tables to process, as in transform.tables. Empty: all.",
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
		tablesKey, deletesKey,
	),
	build: func(b builder) (transform, []configdef.Problem) {
		var out []configdef.Problem
		for _, p := range parseStage(stageConfig("mapping", b.Given())) {
			p.Message = strings.ReplaceAll(p.Message, mapping, expression)
			p.Key = expression
			out = append(out, p)
		}
		return nil, out
	},
}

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
	return configdef.New(append(keys, tablesKey)...)
}

func soundFunction(given map[string]string) []configdef.Problem {
	if !slices.ContainsFunc([]string{"function.name", "function.command", "function.address"}, func(k string) bool { return given[k] != "" }) {
		return []configdef.Problem{{Key: "function.name", Message: "Must configure one of function.name, function.command or function.address"}}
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
	if kind == "mapping" {
		if deletes := own[deletesKey.Name]; deletes != "" {
			out["transform.mapping.deletes"] = deletes
		}
		out[mapping] = own[expression]
		if own[costMax] != "" {
			out[mappingCost] = own[costMax]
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

// Stage returns the config of a connector's stage, as a transform connector would have it; nil: it has none.
func Stage(given map[string]string) map[string]string {
	for alias := range strings.SplitSeq(given[Transforms], ",") {
		prefix := Transforms + "." + strings.TrimSpace(alias) + "."
		if kind := given[prefix+"type"]; kind == functionStage.name || kind == mappingStage.name {
			own := map[string]string{}
			for k, v := range given {
				if rest, ok := strings.CutPrefix(k, prefix); ok {
					own[rest] = v
				}
			}
			return stageConfig(kind, own)
		}
	}
	return nil
}

// WithoutStage returns a copy of a connector's config without its stage, for those who run the other transforms
// and know nothing of stages.
func WithoutStage(given map[string]string) map[string]string {
	out := maps.Clone(given)
	var left []string
	for alias := range strings.SplitSeq(given[Transforms], ",") {
		alias = strings.TrimSpace(alias)
		prefix := Transforms + "." + alias + "."
		if kind := given[prefix+"type"]; kind != functionStage.name && kind != mappingStage.name {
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
	switch {
	case source && i < len(list)-1:
		return wrong("type", t.class.name, "in a source, it must be the last transform, because it processes messages in their final format")
	case !source && i > 0:
		return wrong("type", t.class.name, "in a sink, it must be the first transform, because it processes messages as they are in the topic")
	}
	return nil
}
