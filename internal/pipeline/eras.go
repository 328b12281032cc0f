package pipeline

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

// This file tells the readers of a topic which definition has made its earlier records. Package remask
// has the rules by which they apply the present masks to these.

// inputEdit is the effect of an edit on a topic that a connector reads before and after it.
type inputEdit struct {
	reader   Member
	topic    string
	old, now remask.Policy
}

// inputEdits returns an entry for each such topic and reader.
func inputEdits(old, next *Pipeline) (edits []inputEdit) {
	for _, m := range next.Members {
		for _, topic := range m.inputs() {
			if former := old.member(m.Name); slices.Contains(former.inputs(), topic) {
				edits = append(edits, inputEdit{m, topic, old.policyOf(former, topic), next.policyOf(m, topic)})
			}
		}
	}
	return edits
}

// parkedEdits returns an entry for each source that stays, and can have parked changes. It reads
// these as records of its own topic with a negative offset. They have passed no step yet.
func parkedEdits(old, next *Pipeline) (edits []inputEdit) {
	for _, m := range next.With(api.RoleSource) {
		if former := old.member(m.Name); former.Config[config.ParkSecret] != "" {
			edits = append(edits, inputEdit{m, m.Topic(), old.sourcePolicy(former), next.sourcePolicy(m)})
		}
	}
	return edits
}

// sourcePolicy returns the part of a policy that a source applies before its steps.
func (p *Pipeline) sourcePolicy(source Member) remask.Policy {
	policy := remask.Policy{
		Tables: p.Spec.Tables, Exclude: p.Spec.Exclude, Approved: p.Spec.Approved,
		ContextExclude: splitList(source.Config[connectors.ContextExcludeKey]),
	}
	if spec := p.sourceSpec(source.Name); spec != nil {
		policy.Columns = maps.Clone(spec.Config)
		maps.DeleteFunc(policy.Columns, func(key, _ string) bool { return !isColumnKey(key) })
	}
	return policy
}

// policyOf returns the policy that makes the records in a reader's topic.
func (p *Pipeline) policyOf(reader Member, topic string) remask.Policy {
	chain := p.chainTo(reader, topic)
	source, writers := chain[0], chain[:len(chain)-1]
	policy := p.sourcePolicy(source)
	policy.Protect = p.Spec.Protect
	for _, step := range p.Route(anySource, reader.Part) {
		runsStep := func(m Member) bool { return m.Part == cmp.Or(step.owner, source.Part) && m.runs(step) }
		if slices.ContainsFunc(writers, runsStep) {
			policy.Steps = append(policy.Steps, step.forPolicy())
		} else {
			policy.Later = append(policy.Later, step.forPolicy())
		}
	}
	if reader.Role == api.RoleStep && p.isShared(reader) {
		for _, step := range everyStep(p.Spec)[len(p.Spec.Steps):] {
			policy.Later = append(policy.Later, step.forPolicy())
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
func (m Member) runs(step Step) bool {
	isOwn := m.Role == api.RoleStep && m.stepAlias() == step.alias
	return isOwn || m.Config[transformsKey+"."+step.alias+".type"] != ""
}

func (s Step) forPolicy() remask.Step {
	out := remask.Step{Label: s.Label, Tables: s.Tables, Mapping: s.Keys[keyMapping]}
	switch tables := s.joinedTables(); {
	case s.sumTable() != "":
		out.Sum = &remask.Sum{Table: tables[1], Into: tables[0], By: splitList(s.Keys["aggregate.by"])}
	case len(tables) > 0:
		out.Join = &remask.Join{Table: tables[0], Parts: s.joinParts()}
	case out.Mapping == "": // a hash, because the settings may be secret
		out.Function = newMask(nil, rowRules(Member{Config: stepConfig("", api.PipelineStep{
			Function: s.Function, Config: s.Config,
		})})).ID
	}
	return out
}

func (s Step) joinParts() (parts []remask.Part) {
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
			Name: name, Table: table, Columns: splitList(s.Keys[prefix+".columns"]), Nested: as == "object" || as == "list",
		})
	}
	return parts
}

// changesValues reports whether the rows after an edit can differ from the earlier ones in more than
// further columns.
func (e inputEdit) changesValues(old, next *Pipeline) bool {
	isSame := func(a, b remask.Step) bool {
		a.Label = b.Label
		return reflect.DeepEqual(a, b)
	}
	hasOtherSteps := !slices.EqualFunc(e.old.Steps, e.now.Steps, isSame)
	hasOtherColumns := !maps.Equal(e.old.Columns, e.now.Columns) || withdrawsColumns(old.Spec, next.Spec)
	return hasOtherSteps || hasOtherColumns || hasNewNames(e.old.Protect, e.now.Protect)
}

// endsEra reports whether the reader must treat the records from before an edit differently.
func (e inputEdit) endsEra(old, next *Pipeline) bool {
	losesTables := next.feedsEvents(e.reader) && mayAddTables(next.Spec, old.Spec)
	return losesTables || e.changesValues(old, next) || hasNewNames(e.old.ContextExclude, e.now.ContextExclude)
}

// feedsEvents reports whether a connector is the sink or an own step of a target of events.
func (p *Pipeline) feedsEvents(m Member) bool { return p.End(m.Part).AsTarget().Events }

// endsEras reports whether a change needs the ends of some topics, for which their writers must stop.
func (c *change) endsEras() bool {
	edits := slices.Concat(inputEdits(c.old, c.next), parkedEdits(c.old, c.next))
	return slices.ContainsFunc(edits, func(e inputEdit) bool { return e.endsEra(c.old, c.next) })
}

// topicRange has the first offset of a topic, and the one after its last record.
type topicRange struct{ first, end int64 }

// sourceShapes has the tables of each source, by the source's name in the spec.
type sourceShapes map[string]map[string]remask.Shape

// noteShapes keeps the tables of a survey, so that readers can find former names.
func (c *change) noteShapes(source Member, tables []connectors.SurveyedTable) {
	isPartial := source.AsSource().Records || withoutSteps(source.Config)[transformsKey] != ""
	shapes := map[string]remask.Shape{}
	for _, t := range tables {
		shape := remask.Shape{IsPartial: isPartial}
		for i, column := range t.Table.Columns {
			shape.Columns = append(shape.Columns, column.Name)
			if slices.Contains(t.Table.RecordKey(), i) {
				shape.Key = append(shape.Key, column.Name)
			}
		}
		shapes[t.Table.Database+"."+t.Table.Name] = shape
	}
	if c.shapes == nil {
		c.shapes = sourceShapes{}
	}
	c.shapes[source.Part] = shapes
}

// withEras returns the members of next with the key config.StreamMasks. ranges is nil unless the old
// connectors have stopped. needsAll reports whether a reader has rows that its topic may have lost.
func withEras(old, next *Pipeline, ranges map[string]topicRange, shapes sourceShapes, needsAll func(Member) bool,
) ([]Member, error) {
	histories := map[string]remask.Histories{}
	for _, e := range slices.Concat(inputEdits(old, next), parkedEdits(old, next)) {
		stored, err := remask.Decode(old.member(e.reader.Name).Config[config.StreamMasks])
		if err != nil {
			return nil, err
		}
		h := stored[e.topic]
		h.Now, h.Events, h.Salt = e.now, next.feedsEvents(e.reader), cmp.Or(h.Salt, cryptorand.Text())
		if kept, isKnown := ranges[e.topic]; isKnown {
			isSource := e.reader.Role == api.RoleSource
			if isSource {
				kept = topicRange{}
			}
			if e.endsEra(old, next) && (kept.end > 0 || isSource) {
				h.Eras = append(h.Eras, remask.Era{
					Edit: nextEdit(h.Eras), Before: kept.end, Policy: e.old, Uncertain: old.Outdated != nil,
				})
			}
			isGone := func(era remask.Era) bool { return era.Before <= kept.first }
			if slices.ContainsFunc(h.Eras, isGone) && !needsAll(e.reader) {
				h.Eras = slices.DeleteFunc(h.Eras, isGone)
			}
		}
		if len(h.Eras) == 0 {
			continue
		}
		if tables := shapes[next.chainTo(e.reader, e.topic)[0].Part]; tables != nil && e.endsEra(old, next) {
			h.SetShapes(tables)
		}
		if histories[e.reader.Name] == nil {
			histories[e.reader.Name] = remask.Histories{}
		}
		histories[e.reader.Name][e.topic] = h
	}
	members := slices.Clone(next.Members)
	for i, m := range members {
		if h := histories[m.Name]; h != nil {
			members[i].Config = withMasks(m.Config, h)
		}
	}
	return members, nil
}

// nextEdit takes the number from the clock, because parked changes outlast a restored backup.
func nextEdit(eras []remask.Era) uint64 {
	edit := uint64(time.Now().UnixMilli())
	for _, era := range eras {
		edit = max(edit, era.Edit+1)
	}
	return edit
}

// withMasks returns a config with histories. It keeps the connector away from the workers of earlier
// releases, which would ignore them.
func withMasks(c settings, h remask.Histories) settings {
	c = maps.Clone(c)
	c[config.StreamMasks] = h.Encode()
	labels := appendNew(splitList(c[config.PlacementLabels]), config.MasksLabel+"=true")
	c[config.PlacementLabels] = strings.Join(labels, ",")
	return c
}

// closeEras is withEras for a pipeline whose old connectors have stopped.
func (s *Service) closeEras(ctx context.Context, c *change, next *Pipeline) ([]Member, error) {
	var topics []string
	for _, e := range slices.Concat(inputEdits(c.old, next), parkedEdits(c.old, next)) {
		if e.endsEra(c.old, next) || c.old.member(e.reader.Name).Config[config.StreamMasks] != "" {
			topics = appendNew(topics, e.topic)
		}
	}
	ranges, err := s.rangesOf(ctx, topics)
	if err != nil {
		return nil, fault.New(fault.Unavailable, "Cannot find the records from before the change: %v", err)
	}
	return withEras(c.old, next, ranges, c.shapes, func(m Member) bool {
		if m.Role == api.RoleTarget || keepsState(m.Config) {
			return m.Role != api.RoleTarget
		}
		log := parked.NewLog(m.Topic(), m.Config[config.ParkSecret])
		return s.cluster.LoadParked(ctx, log) != nil || len(log.Tables) > 0
	})
}

// rangesOf has no entry for a topic whose writer has never run.
func (s *Service) rangesOf(ctx context.Context, topics []string) (map[string]topicRange, error) {
	ranges := map[string]topicRange{}
	for _, topic := range topics {
		first, end, err := s.cluster.TopicRange(ctx, topic)
		if errors.Is(err, kafka.ErrUnknownTopic) {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("topic %s: %w", topic, err)
		}
		ranges[topic] = topicRange{first, end}
	}
	return ranges, nil
}

// newlyProtected returns the patterns of the tables in which earlier records get NULL for a column,
// because no mapping has masked it. Only a load gives the copies its values back.
func newlyProtected(before, after api.PipelineSpec) (patterns []string) {
	for _, entry := range after.Protect {
		tables, column := remask.SplitProtected(entry)
		masks := func(step api.PipelineStep) bool {
			changed, _ := exprcolumns.Analyze(step.Mapping).Changed()
			return slices.Contains(changed, column) && (len(step.Tables) == 0 || slices.Contains(step.Tables, tables))
		}
		if !slices.Contains(before.Protect, entry) && !slices.ContainsFunc(before.Steps, masks) {
			patterns = append(patterns, tables)
		}
	}
	return patterns
}

// unmaskable returns the steps and source keys of an edit whose effect a reader cannot repeat. With
// a new entry in protect, the user has said what they hide.
func (e inputEdit) unmaskable(old, next *Pipeline) (causes []string) {
	if !hasNewNames(e.old.Protect, e.now.Protect) {
		causes = remask.GapsOf(e.old, e.now).Unknown
	}
	if source := next.chainTo(e.reader, e.topic)[0]; changesSourceKeys(old, next, source) {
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
	for _, c := range []settings{was, now} {
		maps.DeleteFunc(c, func(key, _ string) bool { return isColumnKey(key) })
	}
	return source.keys().ChangesRows(was, now) || !maps.Equal(filterLists(was), filterLists(now))
}

// unmaskableFor returns the causes of unmaskable for the sink of a target.
func unmaskableFor(old, next *Pipeline, sink Member) (causes []string) {
	for _, e := range inputEdits(old, next) {
		if e.reader.Name != sink.Name {
			continue
		}
		for _, cause := range e.unmaskable(old, next) {
			causes = appendNew(causes, cause)
		}
	}
	return causes
}

// movesMask reports whether an edit may move a mask from before a topic on a sink's way to behind
// it.
func movesMask(old, next *Pipeline, sink Member) bool {
	return slices.ContainsFunc(inputEdits(old, next), func(e inputEdit) bool {
		isOnTheWay := e.reader.Part == sink.Part || e.reader.Role == api.RoleStep && next.isShared(e.reader)
		return isOnTheWay && remask.GapsOf(e.old, e.now).Moves
	})
}

// deliverUnmaskable stops the sources, and gives the running targets time for the records that no
// reader could mask after the edit. It never refuses the edit: the plan has warned of the rest.
func (s *Service) deliverUnmaskable(ctx context.Context, c *change) error {
	o, waiting := s.observe(c.old), map[string]bool{}
	for _, sink := range c.next.With(api.RoleTarget) {
		needsFormerSteps := len(unmaskableFor(c.old, c.next, sink)) > 0 || movesMask(c.old, c.next, sink)
		if old := c.old.member(sink.Name); o.runs(old) && needsFormerSteps {
			waiting[old.Part] = true
		}
	}
	if len(waiting) == 0 || c.old.Outdated != nil {
		return nil
	}
	if err := s.stopSources(ctx, c.old); err != nil {
		return err
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	deadline := time.Now().Add(handOverTime)
	for _, m := range c.old.Members { // each comes after the writers of its topics
		isOnTheWay := waiting[m.Part] || m.Role == api.RoleStep && c.old.isShared(m)
		for isOnTheWay && o.runs(m) && time.Now().Before(deadline) {
			if done, err := m.hasReadAll(ctx, admin); err != nil {
				return err
			} else if done {
				break
			}
			time.Sleep(syncPoll)
		}
	}
	return nil
}

// checkUnmaskable says which earlier records a target can still get with the former values.
func (p *planner) checkUnmaskable() {
	for _, sink := range p.next.With(api.RoleTarget) {
		if slices.Contains(p.switched, p.old.member(sink.Name).Part) {
			continue
		}
		if movesMask(p.old, p.next, sink) {
			p.add(api.SeverityWarning, sink.Part, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: "This edit may move a mask to a later step. A running target first gets the changes that are " +
					"in Kafka. In any that still wait then, the mask's columns become NULL, or it would run twice.",
				Fix: "To keep these values, let " + shell.Command("millrace pipeline wait", p.spec.Name) +
					" succeed before this edit.",
			})
		}
		causes := unmaskableFor(p.old, p.next, sink)
		if len(causes) == 0 {
			continue
		}
		p.add(api.SeverityWarning, sink.Part, connectors.Finding{
			Code: connectors.CodeChangesMissed,
			Message: fmt.Sprintf("Millrace cannot apply %s to the changes that are already in Kafka. A running target "+
				"gets them before the edit takes effect. If it is paused, down or over %v behind, or has held or parked "+
				"changes, it gets these afterwards, with the values that the former definition has let pass.",
				enumerate(causes), handOverTime),
			Fix: "Add the columns that must stay hidden to protect, in this edit. They then become NULL in these changes.",
		})
	}
}
