package pipeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

// Keys of the connector that runs steps.
const (
	keyOutputTopic = "transform.output.topic"
	keyMapping     = "transform.mapping"
	keyStepTables  = "transform.tables"
	keyFunction    = "function.name"
	keyJoinTable   = "join.table"
	keySumTable    = "aggregate.table"
	selectPrefix   = "transform.select."
	functionPrefix = "function."
	retryPrefix    = "errors.retry."
)

const (
	transformsKey = "transforms"
	onErrorPark   = "park"
	// anySource stands for a source's name in the patterns of steps inside a sink.
	anySource = "[^.]*"
	// keyMessageBytesMax lets the largest row of a stream topic pass a step.
	keyMessageBytesMax = "topic.creation.default.max.message.bytes"
)

// stepClass returns the class of the connector that runs steps. It is the only one of its kind.
func stepClass() string {
	for _, p := range connectors.All() {
		if p.Kind == connectors.KindTransform {
			return p.Class
		}
	}
	return ""
}

// stepConfig returns the keys of a step as a transform connector has them.
func stepConfig(source string, step api.PipelineStep) settings {
	c := settings{
		keyMapping: step.Mapping, keyFunction: step.Function,
		transform.OrderBy: strings.Join(step.OrderBy, ","), transform.OnSlow: step.OnSlow,
	}
	if step.Function != "" {
		c[retryPrefix+"timeout"] = "-1"
	}
	if len(step.Tables) > 0 {
		c[keyStepTables] = source + `\.` + anyOf(step.Tables...)
	}
	if j := step.Join; j != nil {
		c[keyJoinTable] = j.Table
		for name, part := range j.With {
			prefix := "join." + name + "."
			c[prefix+"table"], c[prefix+"on"], c[prefix+"as"] = part.Table, part.On, part.As
			c[prefix+"columns"], c[prefix+"missing"] = strings.Join(part.Columns, ","), part.Missing
		}
	}
	if s := step.Sum; s != nil {
		c[keySumTable], c["aggregate.into"] = s.Table, s.Into
		c["aggregate.by"], c["aggregate.sum"] = strings.Join(s.By, ","), strings.Join(s.Columns, ",")
	}
	return merge(c, step.Config)
}

// keepsState reports whether the keys are those of a join, a sum, or a function with state.
func keepsState(c settings) bool {
	return c[keyJoinTable] != "" || c[keySumTable] != "" || strings.EqualFold(c["transform.state.enabled"], "true")
}

// sumTable returns the name of the table that a step creates, without a schema, or "".
func (s Step) sumTable() string {
	if s.Keys[keySumTable] == "" {
		return ""
	}
	return cmp.Or(s.Keys["aggregate.into"], "totals")
}

// stageNames has the names that a transform inside a source or sink has for the keys of a step.
var stageNames = settings{
	keyMapping: "expression", keyMapping + ".cost.max": "cost.max", keyMapping + ".deletes": "deletes",
	keyStepTables: "tables", selectPrefix + "origins": "origins", selectPrefix + "when": "when",
	selectPrefix + "format": "format",
}

// stageKeys returns the keys of a step as a transform inside a source or sink. It returns nil if the
// step needs a connector of its own.
func (s Step) stageKeys() settings {
	keys := settings{"type": "function"}
	for key, value := range s.Keys {
		switch name, known := stageNames[key]; {
		case known:
			keys[name] = value
		case strings.HasPrefix(key, functionPrefix):
			keys[key] = value
		case !strings.HasPrefix(key, retryPrefix):
			return nil
		}
	}
	switch {
	case keys["expression"] != "":
		keys["type"] = "mapping"
	case keys["origins"] != "":
		keys["type"] = "select"
		delete(keys, "tables") // the sink gets no others
	}
	return keys
}

// insideSource returns how many steps, from the first, one source or sink can run: any mappings, and
// one function. That saves topics, and keeps masked values out of Kafka.
func insideSource(steps []Step) int {
	functions := 0
	for i, step := range steps {
		keys := step.stageKeys()
		if keys["type"] == "function" {
			functions++
		}
		if keys == nil || functions > 1 {
			return i
		}
	}
	return len(steps)
}

// insideSink returns how many steps, from the last, run inside a target's sink. A sink cannot park a
// row for a step. Before a receiver of events, a function has its own connector, so that a retry of
// the receiver gets the same results. The last mappings run inside, so that an edit can cure a held row.
func (t target) insideSink(steps []Step) int {
	needsConnector := func(s Step) bool {
		return s.OnError == onErrorPark || t.endpoint.Target.Events && t.Function == "" && runsFunction(s.Keys)
	}
	steps = slices.Clone(steps)
	slices.Reverse(steps)
	if at := slices.IndexFunc(steps, needsConnector); at >= 0 {
		steps = steps[:at]
	}
	return insideSource(steps)
}

// embed adds the keys of steps to a source or sink, and returns the list of their aliases.
func embed(c settings, steps []Step) (aliases string) {
	for _, step := range steps {
		for key, value := range step.stageKeys() {
			c[transformsKey+"."+step.alias+"."+key] = value
		}
		for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
			if strings.HasPrefix(key, retryPrefix) {
				c[key] = cmp.Or(c[key], step.Keys[key])
			}
		}
		if aliases = joinList(aliases, step.alias); step.OnError == onErrorPark {
			c[config.ParkSteps] = joinList(c[config.ParkSteps], step.alias)
		}
	}
	return aliases
}
