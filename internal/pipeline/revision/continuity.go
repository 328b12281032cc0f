package revision

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// A load can rebuild a copy, but not a sequence of events. So a change keeps the connectors that store
// the place of a target of events: its sink, with its offsets and held changes, and its sources, with
// their positions in the logs. This file chooses these connectors.

// formerEventTargets returns the earlier name of each target of events that keeps its sink. A target
// with a new name continues a removed one with the same address: a second target forces such a name
// on the first. A renamed target also keeps its sink if another one takes its former name.
func (c *Change) formerEventTargets(before *definition.Definition) map[string]string {
	candidates := slices.DeleteFunc(slices.Clone(before.Targets), func(old definition.Target) bool {
		return !old.Endpoint.Target.Events || c.Broken[old.Name] || c.Old.HasLost(old.Name)
	})
	formers := map[string]string{}
	match := func(isSame func(old, t definition.Target) bool) {
		for _, t := range c.Targets {
			at := slices.IndexFunc(candidates, func(old definition.Target) bool { return isSame(old, t) })
			if at >= 0 && t.Endpoint.Target.Events && formers[t.Name] == "" {
				formers[t.Name] = candidates[at].Name
				candidates = slices.Delete(candidates, at, at+1)
			}
		}
	}
	hasSameAddress := func(old, t definition.Target) bool {
		return hasSamePath(old, t) && slices.Equal(old.Servers(), t.Servers())
	}
	hasNewName := func(t definition.Target) bool { return !slices.Contains(before.TargetNames(), t.Name) }
	match(func(old, t definition.Target) bool { return old.Name == t.Name && hasSameAddress(old, t) })
	match(func(old, t definition.Target) bool { // several targets can share an address
		isAlike := old.URL == t.URL && old.When == t.When && slices.Equal(old.Tables, t.Tables)
		isRenamed := hasNewName(t) || slices.Contains(c.TargetNames(), old.Name)
		return isAlike && isRenamed && hasSameAddress(old, t)
	})
	match(func(old, t definition.Target) bool { return old.Name == t.Name })
	match(func(old, t definition.Target) bool { return hasNewName(t) && hasSameAddress(old, t) })
	return formers
}

// hasSamePath reports whether two targets of events write to the same place if their servers are equal.
func hasSamePath(a, b definition.Target) bool {
	if a.Endpoint.Class != b.Endpoint.Class || a.Path != b.Path || a.TopicFormat() != b.TopicFormat() {
		return false
	}
	keys := stored.Member{Config: definition.Settings{config.ConnectorClass: a.Endpoint.Class}}.Keys()
	return !slices.ContainsFunc(a.Endpoint.Params, func(p connectors.Param) bool {
		key, _ := keys.Lookup(p.Key)
		isName := key.Type == configdef.String && key.Rows == configdef.RowsChange
		return isName && a.Config[p.Key] != b.Config[p.Key]
	})
}

// continueEventTargets gives the targets of events their former sinks. The layout must be final for the
// sources and the shared steps. newRows means that the state of steps no longer fits the sources' rows.
func (c *Change) continueEventTargets(
	ctx context.Context, before *definition.Definition, l *expansion.Layout, newRows bool,
) {
	formers, stored := c.formerEventTargets(before), expansion.LayoutOf(c.Old, l.TopicPrefix)
	for _, t := range c.Targets {
		if formers[t.Name] == "" {
			continue
		}
		old := before.Target(formers[t.Name])
		l.Inherit(t.Name, stored, old.Name)
		c.continueTarget(old, t, l)
		c.continueOwnSteps(old.Name, t, l, newRows)
		if hasSamePath(old, t) && isSameServer(ctx, site{Location: old.Location}, site{Location: t.Location}) {
			continue
		}
		history := l.Events[t.Name]
		history.Destination = expansion.NewID(history.Destination)
		l.Events[t.Name] = history
		if t.Loads() {
			c.addLoad(t.Name, c.inputsOf(t, t.Tables))
		}
	}
}

func isSameServer(ctx context.Context, a, b site) bool {
	return slices.Equal(a.Servers(), b.Servers()) || a.IsAliasOf(ctx, b)
}

// continueOwnSteps keeps the step connectors of a target of events if they still fit, and otherwise
// replaces them.
func (c *Change) continueOwnSteps(former string, t definition.Target, l *expansion.Layout, newRows bool) {
	if c.keepsSteps(former, t.Name, l, newRows) {
		return
	}
	l.RenewSteps(t.Name)
	if inputs := stored.StateInputs(t.Steps...); len(inputs) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, inputs))
	}
}

// keepsSteps reports whether the step connectors of a source or target can continue in a layout.
func (c *Change) keepsSteps(former, part string, l *expansion.Layout, newRows bool) bool {
	next := &stored.Pipeline{Members: c.Expand(l)}
	fits := func(old, next stored.Member) bool {
		hasStaleState := newRows && definition.KeepsState(old.Config)
		return stored.KeepsRows(old, next) && slices.Equal(old.Inputs(), next.Inputs()) && !hasStaleState
	}
	return slices.EqualFunc(stored.MembersOf(c.Old.With(api.RoleStep), former),
		stored.MembersOf(next.With(api.RoleStep), part), fits)
}

// carryEvents keeps the connectors that carry events in the layout of a renewed pipeline. It returns the
// sources whose rows are new to the targets of events.
func (c *Change) carryEvents(ctx context.Context, l *expansion.Layout) (unread []string) {
	before, err := definition.Define(c.Old.Spec)
	if err != nil || c.Old.Outdated != nil || len(c.formerEventTargets(before)) == 0 {
		return nil
	}
	stored := expansion.LayoutOf(c.Old, l.TopicPrefix)
	l.Secret, l.Parks = stored.Secret, stored.Parks
	newRows := false
	for _, s := range c.Sources {
		at := slices.Index(before.SourceNames(), s.Name)
		if at >= 0 && c.keepSource(ctx, before, before.Sources[at], s, l) {
			newRows = c.continueSharedSteps(s.Name, l) || newRows
		} else if at < 0 || before.Sources[at].Path != s.Path {
			unread = append(unread, s.Name)
		}
	}
	for _, t := range c.Targets {
		l.Late[t.Name] = t.Loads() && len(l.Continued) > 0
	}
	c.continueEventTargets(ctx, before, l, newRows)
	return unread
}

// keepSource gives a source its former connector if the stored position still has a meaning, and
// reports whether it has.
func (c *Change) keepSource(
	ctx context.Context, before *definition.Definition, old, s definition.Source, l *expansion.Layout,
) bool {
	if c.Broken[s.Name] || old.Endpoint != s.Endpoint {
		return false
	}
	was, members := c.Old.End(s.Name), c.Expand(l)
	unmoved := (&stored.Pipeline{Members: withPlacesOf(c.Blueprint, before).Expand(l)}).End(s.Name)
	isMoved := !isSameServer(ctx, site{old.Location, was}, SiteOf(s.Location, members, s.Name))
	checksPosition := s.AwaitsRepairs() // it reports a gap if the position is not in this log
	switch {
	case !was.SharesObjects(unmoved):
		return false
	case (isMoved || old.Path != s.Path) && !checksPosition:
		return false
	case s.Endpoint.Source.Records && c.needsRecordsAgain(ctx, was, unmoved):
		return false
	case isMoved:
		c.Moved = append(c.Moved, was)
	}
	l.Inherit(s.Name, expansion.LayoutOf(c.Old, l.TopicPrefix), s.Name)
	return true
}

// needsRecordsAgain reports whether a source of plain records must begin anew: its tables change, or a
// copy needs the records of a table without a key, which only a new connector reads again.
func (c *Change) needsRecordsAgain(ctx context.Context, old, next stored.Member) bool {
	isCopy := func(t definition.Target) bool { return !t.Endpoint.Target.Events }
	loadsCopies := old.Reloads() == connectors.ReloadsKept && slices.ContainsFunc(c.Targets, isCopy)
	return changesSourceRows(old, next) || loadsCopies && !hasKeys(ctx, next)
}

// hasKeys reports whether all tables of a source of records are known to have a key. Oracle's tables,
// change events and compacted topics have one without a declaration.
func hasKeys(ctx context.Context, m stored.Member) (has bool) {
	if key := m.Config[connectors.TableKeyKey]; key != "" {
		return key != contract.RowColumn
	}
	ctx, cancel := context.WithTimeout(ctx, HandOverTime)
	defer cancel()
	lacksKey := func(t connectors.SurveyedTable) bool { return t.NoReload }
	_ = m.Call(func(p *connectors.Plugin, resolved definition.Settings) error { // the plan reports a failed survey
		surveyor, ok := p.NewSource().(connectors.Surveyor)
		if !ok {
			return nil
		}
		survey, err := surveyor.Survey(ctx, resolved)
		has = err == nil && len(survey.Tables) > 0 && !slices.ContainsFunc(survey.Tables, lacksKey)
		return err
	})
	return has
}

// changesSourceRows is the opposite of KeepsRows for two sources, whatever their names.
func changesSourceRows(old, next stored.Member) bool {
	next.Name, next.Config = old.Name, definition.Merge(definition.Settings{}, next.Config)
	for _, key := range []string{config.Name, connectors.StreamTopicKey} {
		next.Config[key] = old.Config[key]
	}
	return !stored.KeepsRows(old, next)
}

// continueSharedSteps keeps the step connectors behind a kept source if they still fit. It reports
// whether the source's rows change.
func (c *Change) continueSharedSteps(source string, l *expansion.Layout) (newRows bool) {
	next := &stored.Pipeline{Members: c.Expand(l)}
	newRows = changesSourceRows(c.Old.End(source), next.End(source))
	if !c.keepsSteps(source, source, l, newRows) {
		l.RenewSteps(source)
	}
	return newRows
}

// IsNew reports whether the change creates a connector of the next pipeline.
func (c *Change) IsNew(m stored.Member) bool { return c.Old.Member(m.Name).Name == "" }

// HasLoad reports whether a target of events keeps its sink and its destination, and so needs no load.
func (c *Change) HasLoad(target string) bool {
	sink := c.Next.End(target)
	isSameDestination := sink.Config[config.StreamDestination] == c.Old.Member(sink.Name).Config[config.StreamDestination]
	return sink.AsTarget().Events && !c.IsNew(sink) && isSameDestination
}
