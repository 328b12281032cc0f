package definition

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
	KeyOutputTopic = "transform.output.topic"
	KeyMapping     = "transform.mapping"
	KeyStepTables  = "transform.tables"
	KeyFunction    = "function.name"
	KeyJoinTable   = "join.table"
	KeySumTable    = "aggregate.table"
	SelectPrefix   = "transform.select."
	FunctionPrefix = "function."
	RetryPrefix    = "errors.retry."
)

const (
	TransformsKey = "transforms"
	// AnySource stands for a source's name in the patterns of steps inside a sink.
	AnySource = "[^.]*"
	// KeyMessageBytesMax lets the largest row of a stream topic pass a step.
	KeyMessageBytesMax = "topic.creation.default.max.message.bytes"
)

// StepClass returns the class of the connector that runs steps. It is the only one of its kind.
func StepClass() string {
	for _, p := range connectors.All() {
		if p.Kind == connectors.KindTransform {
			return p.Class
		}
	}
	return ""
}

// StepConfig returns the keys of a step as a transform connector has them.
func StepConfig(source string, step api.PipelineStep) Settings {
	c := Settings{
		KeyMapping: step.Mapping, KeyFunction: step.Function,
		transform.OrderBy: strings.Join(step.OrderBy, ","), transform.OnSlow: step.OnSlow,
	}
	if step.Function != "" {
		c[RetryPrefix+"timeout"] = "-1"
	}
	if len(step.Tables) > 0 {
		c[KeyStepTables] = source + `\.` + AnyOf(step.Tables...)
	}
	if j := step.Join; j != nil {
		c[KeyJoinTable] = j.Table
		for name, part := range j.With {
			prefix := "join." + name + "."
			c[prefix+"table"], c[prefix+"on"], c[prefix+"as"] = part.Table, part.On, part.As
			c[prefix+"columns"], c[prefix+"missing"] = strings.Join(part.Columns, ","), part.Missing
		}
	}
	if s := step.Sum; s != nil {
		c[KeySumTable], c["aggregate.into"] = s.Table, s.Into
		c["aggregate.by"], c["aggregate.sum"] = strings.Join(s.By, ","), strings.Join(s.Columns, ",")
	}
	return Merge(c, step.Config)
}

// KeepsState reports whether the keys are those of a join, a sum, or a function with state.
func KeepsState(c Settings) bool {
	return c[KeyJoinTable] != "" || c[KeySumTable] != "" || strings.EqualFold(c["transform.state.enabled"], "true")
}

// SumTable returns the name of the table that a step creates, without a schema, or "".
func (s Step) SumTable() string {
	if s.Keys[KeySumTable] == "" {
		return ""
	}
	return cmp.Or(s.Keys["aggregate.into"], "totals")
}

// StageNames has the names that a transform inside a source or sink has for the keys of a step.
var StageNames = Settings{
	KeyMapping: "expression", KeyMapping + ".cost.max": "cost.max", KeyMapping + ".deletes": "deletes",
	KeyStepTables: "tables", SelectPrefix + "origins": "origins", SelectPrefix + "when": "when",
	SelectPrefix + "format": "format",
}

// stageKeys returns the keys of a step as a transform inside a source or sink. It returns nil if the
// step needs a connector of its own.
func (s Step) stageKeys() Settings {
	if s.OwnConnector {
		return nil
	}
	keys := Settings{"type": "function"}
	for key, value := range s.Keys {
		switch name, known := StageNames[key]; {
		case known:
			keys[name] = value
		case strings.HasPrefix(key, FunctionPrefix):
			keys[key] = value
		case !strings.HasPrefix(key, RetryPrefix):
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

// InsideSource returns how many steps, from the first, one source or sink can run: any mappings, and
// one function. That saves topics, and keeps masked values out of Kafka.
func InsideSource(steps []Step) int {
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

// InsideSink returns how many steps, from the last, run inside a target's sink. A sink cannot park a
// row for a step. Before a receiver of events, a function has its own connector, so that a retry of
// the receiver gets the same results. The last mappings run inside, so that an edit can cure a held row.
func (t Target) InsideSink(steps []Step) int {
	needsConnector := func(s Step) bool {
		return SuspendsRow(s.OnError) || t.Endpoint.Target.Events && t.Function == "" && RunsFunction(s.Keys)
	}
	steps = slices.Clone(steps)
	slices.Reverse(steps)
	if at := slices.IndexFunc(steps, needsConnector); at >= 0 {
		steps = steps[:at]
	}
	return InsideSource(steps)
}

// Embed adds the keys of steps to a source or sink, and returns the list of their aliases.
func Embed(c Settings, steps []Step) (aliases string) {
	for _, step := range steps {
		for key, value := range step.stageKeys() {
			c[TransformsKey+"."+step.Alias+"."+key] = value
		}
		for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
			if strings.HasPrefix(key, RetryPrefix) {
				c[key] = cmp.Or(c[key], step.Keys[key])
			}
		}
		if aliases = JoinList(aliases, step.Alias); SuspendsRow(step.OnError) {
			c[config.ParkSteps] = JoinList(c[config.ParkSteps], step.Alias)
		}
	}
	return aliases
}

// SampleCostMax bounds the evaluation of a mapping for one table.
const SampleCostMax = 10_000
