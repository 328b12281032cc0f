package stored

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

// This file tells the readers of a topic which definition has made its earlier records. Package remask
// has the rules by which they apply the present masks to these.

// InputEdit is the effect of an edit on a topic that a connector reads before and after it.
type InputEdit struct {
	Reader   Member
	Topic    string
	Old, Now remask.Policy
}

// InputEdits returns an entry for each such topic and reader.
func InputEdits(old, next *Pipeline) (edits []InputEdit) {
	for _, m := range next.Members {
		for _, topic := range m.Inputs() {
			if former := old.Member(m.Name); slices.Contains(former.Inputs(), topic) {
				edits = append(edits, InputEdit{m, topic, old.policyOf(former, topic), next.policyOf(m, topic)})
			}
		}
	}
	return edits
}

// SourcePolicy returns the part of a policy that a source applies before its steps.
func (p *Pipeline) SourcePolicy(source Member) remask.Policy {
	policy := remask.Policy{
		Tables: p.Spec.Tables, Exclude: p.Spec.Exclude, Approved: p.Spec.Approved,
		ContextExclude: definition.SplitList(source.Config[connectors.ContextExcludeKey]),
	}
	if spec := p.sourceSpec(source.Name); spec != nil {
		policy.Columns = maps.Clone(spec.Config)
		maps.DeleteFunc(policy.Columns, func(key, _ string) bool { return !isColumnKey(key) })
	}
	return policy
}

// policyOf returns the policy that makes the records in a reader's topic.
func (p *Pipeline) policyOf(reader Member, topic string) remask.Policy {
	chain := p.ChainTo(reader, topic)
	source, writers := chain[0], chain[:len(chain)-1]
	policy := p.SourcePolicy(source)
	policy.Protect = p.Spec.Protect
	for _, step := range p.Route(definition.AnySource, reader.Part) {
		runsStep := func(m Member) bool { return m.Part == cmp.Or(step.Owner, source.Part) && m.runs(step) }
		if slices.ContainsFunc(writers, runsStep) {
			policy.Steps = append(policy.Steps, forPolicy(step))
		} else {
			policy.Later = append(policy.Later, forPolicy(step))
		}
	}
	if reader.Role == api.RoleStep && p.IsShared(reader) {
		for _, step := range definition.EveryStep(p.Spec)[len(p.Spec.Steps):] {
			policy.Later = append(policy.Later, forPolicy(step))
		}
	}
	return policy
}

// isColumnKey reports whether a source's key leaves out or masks the columns that it lists.
func isColumnKey(key string) bool {
	return slices.ContainsFunc([]string{"include.", "exclude.", "mask.", "truncate."}, func(kind string) bool {
		return strings.HasPrefix(key, "column."+kind)
	})
}

// runs reports whether a connector of a step's source or target has that step.
func (m Member) runs(step definition.Step) bool {
	isOwn := m.Role == api.RoleStep && m.StepAlias() == step.Alias
	return isOwn || m.Config[definition.TransformsKey+"."+step.Alias+".type"] != ""
}

func forPolicy(s definition.Step) remask.Step {
	out := remask.Step{Label: s.Label, Tables: s.Tables, Mapping: s.Keys[definition.KeyMapping]}
	switch tables := s.JoinedTables(); {
	case s.SumTable() != "":
		out.Sum = &remask.Sum{Table: tables[1], Into: tables[0], By: definition.SplitList(s.Keys["aggregate.by"])}
	case len(tables) > 0:
		out.Join = &remask.Join{Table: tables[0], Parts: joinParts(s)}
	case out.Mapping == "": // a hash, because the settings may be secret
		out.Function = newMask(nil, RowRules(Member{Config: definition.StepConfig("", api.PipelineStep{
			Function: s.Function, Config: s.Config,
		})})).ID
	}
	return out
}

func joinParts(s definition.Step) (parts []remask.Part) {
	for _, key := range slices.Sorted(maps.Keys(s.Keys)) {
		prefix, isPart := strings.CutSuffix(key, ".on")
		name, isJoin := strings.CutPrefix(prefix, "join.")
		if !isPart || !isJoin {
			continue
		}
		table, as := s.Keys[prefix+".table"], s.Keys[prefix+".as"]
		if strings.Count(table, ".") > 1 { // it begins with the source's name
			_, table, _ = strings.Cut(table, ".")
		}
		parts = append(parts, remask.Part{
			Name: name, Table: table, Columns: definition.SplitList(s.Keys[prefix+".columns"]), Nested: as == "object" ||
				as == "list",
		})
	}
	return parts
}

// changesValues reports whether the rows after an edit can differ from the earlier ones in more than
// further columns.
func (e InputEdit) changesValues(old, next *Pipeline) bool {
	isSame := func(a, b remask.Step) bool {
		a.Label = b.Label
		return reflect.DeepEqual(a, b)
	}
	hasOtherSteps := !slices.EqualFunc(e.Old.Steps, e.Now.Steps, isSame)
	hasOtherColumns := !maps.Equal(e.Old.Columns, e.Now.Columns) || withdrawsColumns(old.Spec, next.Spec)
	return hasOtherSteps || hasOtherColumns || HasNewNames(e.Old.Protect, e.Now.Protect)
}

// EndsEra reports whether the reader must treat the records from before an edit differently.
func (e InputEdit) EndsEra(old, next *Pipeline) bool {
	losesTables := next.FeedsEvents(e.Reader) && MayAddTables(next.Spec, old.Spec)
	return losesTables || e.changesValues(old, next) || HasNewNames(e.Old.ContextExclude, e.Now.ContextExclude)
}

// FeedsEvents reports whether a connector is the sink or an own step of a target of events.
func (p *Pipeline) FeedsEvents(m Member) bool { return p.End(m.Part).AsTarget().Events }

// SourceShapes has the tables of each source, by the source's name in the spec.
type SourceShapes map[string]map[string]remask.Shape

// Unmaskable returns the steps and source keys of an edit whose effect a reader cannot repeat. With
// a new entry in protect, the user has said what they hide.
func (e InputEdit) Unmaskable(old, next *Pipeline) (causes []string) {
	if !HasNewNames(e.Old.Protect, e.Now.Protect) {
		causes = remask.GapsOf(e.Old, e.Now).Unknown
	}
	if source := next.ChainTo(e.Reader, e.Topic)[0]; changesSourceKeys(old, next, source) {
		causes = append(causes, "the config of "+source.Part)
	}
	return causes
}

// changesSourceKeys reports whether an edit changes a source's rows by other keys than column.*. Only
// the user's keys count: the pipeline changes others when it gets a target or another host.
func changesSourceKeys(old, next *Pipeline, source Member) bool {
	before, after := old.sourceSpec(source.Name), next.sourceSpec(source.Name)
	if before == nil || after == nil || maps.Equal(before.Config, after.Config) {
		return false
	}
	was, now := maps.Clone(before.Config), maps.Clone(after.Config)
	for _, c := range []definition.Settings{was, now} {
		maps.DeleteFunc(c, func(key, _ string) bool { return isColumnKey(key) })
	}
	return source.Keys().ChangesRows(was, now) || !maps.Equal(filterLists(was), filterLists(now))
}
