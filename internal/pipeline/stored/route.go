package stored

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// Route returns the steps between a source and a target, which are names in the spec. With an empty
// target, it returns the steps that all targets share.
func (p *Pipeline) Route(source, target string) []definition.Step {
	spec := definition.WithEnumKeys(p.Spec)
	steps := definition.StepsOf(source, "", spec.Steps)
	isNamed := func(t api.PipelineTarget) bool { return definition.NameOf(t) == target }
	if at := slices.IndexFunc(spec.Targets, isNamed); at >= 0 {
		steps = append(steps, definition.StepsOf(source, target, spec.Targets[at].Steps)...)
	}
	return steps
}

// Copies reports whether a target keeps a copy of a schema.table. Targets of events keep none.
func (p *Pipeline) Copies(target Member, table string) bool {
	return !target.AsTarget().Events && p.Delivers(target.Part, table)
}

// Delivers reports whether a target's tables include a schema.table.
func (p *Pipeline) Delivers(target, table string) bool {
	return slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == target && (len(t.Tables) == 0 || definition.Matcher(t.Tables...)(table))
	})
}

// InputOf returns the source's table whose reload also reloads a schema.table. For the table of a sum,
// that is another one.
func (p *Pipeline) InputOf(table string) string {
	schema, name, _ := strings.Cut(table, ".")
	for _, step := range definition.EveryStep(p.Spec) {
		if input := step.Keys[definition.KeySumTable]; step.SumTable() == name {
			return schema + "." + input[strings.LastIndexByte(input, '.')+1:]
		}
	}
	return table
}

// Gets reports whether a target gets the rows of a schema.table, as a copy or as events.
func (p *Pipeline) Gets(target Member, table string) bool { return p.Delivers(target.Part, table) }

// IsCopied reports whether a target keeps a copy of a table. Only copies can pause.
func (p *Pipeline) IsCopied(table string) bool {
	return slices.ContainsFunc(p.With(api.RoleTarget), func(m Member) bool {
		return !m.AsTarget().Events && p.Delivers(m.Part, table)
	})
}

// Path returns the connectors that a source's records pass on their way to a target. The arguments
// are names in the spec.
func (p *Pipeline) Path(source, target string) []Member {
	return slices.Concat(MembersOf(p.Members, source), MembersOf(p.Members, target))
}

// IsReplaceable reports whether a member's part may get new connectors unasked. They do not help a
// target of events, because no repair replaces its changes. They would also end a user's pause.
func (p *Pipeline) IsReplaceable(m Member) bool {
	isHalted := func(m Member) bool { return m.State != Running }
	getsEvents := func(t Member) bool { return (p.IsShared(m) || t.Part == m.Part) && t.AsTarget().Events }
	canRepair := p.Repairs() && p.CanReload()
	return canRepair && !slices.ContainsFunc(p.Members, isHalted) &&
		!slices.ContainsFunc(p.With(api.RoleTarget), getsEvents)
}

// StepLabel names a step for users. alias is that of a transform inside the member, or empty for a
// member that is a step.
func (p *Pipeline) StepLabel(m Member, alias string) string {
	if m.Role == api.RoleStep {
		alias = m.StepAlias()
	}
	label := cmp.Or(strings.Replace(alias, "step", "step ", 1), "a step")
	if slices.ContainsFunc(p.With(api.RoleTarget), func(t Member) bool { return t.Part == m.Part }) {
		return label + " of " + m.Part
	}
	return label
}

// StatesBefore returns the names of the step connectors with state that a sink's changes pass.
func (p *Pipeline) StatesBefore(sink Member) (names []string) {
	for _, m := range p.With(api.RoleStep) {
		if definition.KeepsState(m.Config) && (m.Part == sink.Part || p.IsShared(m)) {
			names = append(names, m.Name)
		}
	}
	return names
}

// HasNewNames reports whether after has a name that before lacks.
func HasNewNames(before, after []string) bool {
	return slices.ContainsFunc(after, func(name string) bool { return !slices.Contains(before, name) })
}

// SplitRoute returns the user's steps whose results a sink reads from Kafka, and the sink's own steps.
func (p *Pipeline) SplitRoute(sink Member) (stored, inSink []definition.Step) {
	for _, step := range p.Route(definition.AnySource, sink.Part) {
		if step.Owner != "" && sink.Config[definition.TransformsKey+"."+step.Alias+".type"] != "" {
			inSink = append(inSink, step)
		} else {
			stored = append(stored, step)
		}
	}
	return stored, inSink
}

// IsShared reports whether a member comes before all targets.
func (p *Pipeline) IsShared(m Member) bool {
	return slices.ContainsFunc(p.With(api.RoleSource), func(s Member) bool { return s.Part == m.Part })
}

// TargetOf returns the name of a member's target, or api.SharedSteps.
func (p *Pipeline) TargetOf(m Member) string {
	if p.IsShared(m) {
		return api.SharedSteps
	}
	return m.Part
}

// ChainTo returns the connectors from a source to a reader, by way of one of the reader's topics.
func (p *Pipeline) ChainTo(reader Member, topic string) []Member {
	for _, m := range p.Members {
		if topic != "" && m.Topic() == topic {
			return append(p.ChainTo(m, m.Config[config.Topics]), reader)
		}
	}
	return []Member{reader}
}

// wholeTables returns the patterns of the tables whose transactions a sink takes, or nil.
func (p *Pipeline) wholeTables(sink string) []string {
	for _, t := range p.Spec.Targets {
		if t.Per != definition.PerTransaction || definition.NameOf(t) != p.Member(sink).Part {
			continue
		}
		if len(t.Tables) == 0 {
			return definition.AllTables
		}
		return t.Tables
	}
	return nil
}

// WidensTransactions reports whether an edit lets a sink take the transactions of further tables.
// The earlier records of these tables have no marks of missing changes.
func WidensTransactions(old, next *Pipeline, sink string) bool {
	before := old.wholeTables(sink)
	isNew := func(pattern string) bool { return !slices.Contains(before, pattern) }
	return isNew("*") && slices.ContainsFunc(next.wholeTables(sink), isNew)
}
