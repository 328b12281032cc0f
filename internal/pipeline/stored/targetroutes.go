package stored

import (
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// WhenLabel is the label of the step that evaluates a target's condition.
const WhenLabel = "when"

// TargetRoute has the connectors between one source and one target.
type TargetRoute struct {
	// Source and Target are names in the spec.
	Source, Target string
	// Hops begins with the source, and ends with the connector that delivers the changes.
	Hops []Hop
	// Origins is nil for a copy.
	Origins []string
	Feed    Feed
	// EditedMS is the time before which the route may have treated changes differently, or 0.
	EditedMS int64
}

// Hop is a connector with the steps that it runs. A target's function is no step.
type Hop struct {
	Member
	Steps    []definition.Step
	IsPaused bool
}

// TargetRoutes returns the route of each source to each target.
func (p *Pipeline) TargetRoutes(c Cluster) (routes []TargetRoute, _ error) {
	d, err := definition.Define(p.Spec)
	if err != nil {
		return nil, definition.RefuseSpec(err)
	}
	for _, sink := range p.With(api.RoleTarget) {
		for _, topic := range sink.Inputs() {
			chain, t := p.ChainTo(sink, topic), d.Target(sink.Part)
			if at := slices.IndexFunc(chain, Member.callsTarget); at >= 0 {
				chain = chain[:at+1]
			}
			r := TargetRoute{Source: chain[0].Part, Target: sink.Part, Feed: p.Feeds[sink.Name]}
			r.EditedMS = lastEditOf(c, chain, p.Feeds[sink.Name], sink.CanReplay())
			if t.Endpoint.Target.Events {
				r.Origins = t.WantedOrigins()
			}
			steps := p.Route(r.Source, r.Target)
			if t.When != "" {
				steps = append(steps, whenStep(t))
			}
			for _, m := range chain {
				elsewhere := func(s definition.Step) bool { return !p.runs(m, s) }
				own := slices.DeleteFunc(slices.Clone(steps), elsewhere)
				r.Hops = append(r.Hops, Hop{Member: m, Steps: own, IsPaused: m.State != Running})
			}
			routes = append(routes, r)
		}
	}
	return routes, nil
}

// lastEditOf returns TargetRoute.EditedMS for a chain that begins with its source. Copies and audit logs
// have no feed, so any change of their configs counts.
func lastEditOf(c Cluster, chain []Member, feed Feed, hasFeed bool) int64 {
	own := LatestEdits(c, chain[1:]...)
	editedMS := max(own.FunctionMS, feed.SelectionMS, feed.ChoiceMS)
	if feed.Joined == nil { // only the time says where the target has begun
		editedMS = max(editedMS, feed.JoinedMS)
	}
	if changedMS := max(own.CreatedMS, own.ConfigMS); !hasFeed && changedMS > LatestEdits(c, chain[0]).CreatedMS {
		editedMS = max(editedMS, changedMS)
	}
	return editedMS
}

func (m Member) callsTarget() bool {
	return m.Role == api.RoleStep && m.Config[transform.Destination] == "true"
}

// whenStep returns a step that evaluates only the target's condition.
func whenStep(t definition.Target) definition.Step {
	keys := definition.Settings{
		definition.SelectPrefix + "origins": "log,load,reload", definition.SelectPrefix + "when": t.When,
	}
	return definition.Step{Label: WhenLabel, Keys: keys, Alias: definition.AliasSelect, Owner: t.Name}
}

// runs reports whether a member of a step's route runs the step.
func (p *Pipeline) runs(m Member, s definition.Step) bool {
	hasAlias := m.Config[definition.TransformsKey+"."+s.Alias+".type"] != "" ||
		m.Role == api.RoleStep && m.StepAlias() == s.Alias
	return hasAlias && p.IsShared(m) == (s.Owner == "")
}

// Selects reports whether the pipeline's tables and exclusions include a schema.table.
func (p *Pipeline) Selects(table string) bool { return definition.Selection(p.Spec)(table) }

// IsSum reports whether a step's sum makes a schema.table.
func (p *Pipeline) IsSum(table string) bool { return p.InputOf(table) != table }

// StepsIn returns the steps of the pipeline or of a target that a member runs, without the target's
// function and condition.
func (p *Pipeline) StepsIn(m Member) []definition.Step {
	return slices.DeleteFunc(p.Route("", m.Part), func(s definition.Step) bool { return !p.runs(m, s) })
}
