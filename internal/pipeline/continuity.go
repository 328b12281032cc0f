package pipeline

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify/contract"
)

// A load can rebuild a copy, but not a sequence of events. So a change keeps the connectors that store
// the place of a target of events: its sink, with its offsets and held changes, and its sources, with
// their positions in the logs. This file chooses these connectors.

// formerEventTargets returns the earlier name of each target of events that keeps its sink. A target
// with a new name continues a removed one with the same address: a second target forces such a name
// on the first. A renamed target also keeps its sink if another one takes its former name.
func (c *change) formerEventTargets(before *definition) map[string]string {
	candidates := slices.DeleteFunc(slices.Clone(before.targets), func(old target) bool {
		return !old.endpoint.Target.Events || c.broken[old.Name] || c.old.hasLost(old.Name)
	})
	formers := map[string]string{}
	match := func(isSame func(old, t target) bool) {
		for _, t := range c.targets {
			at := slices.IndexFunc(candidates, func(old target) bool { return isSame(old, t) })
			if at >= 0 && t.endpoint.Target.Events && formers[t.Name] == "" {
				formers[t.Name] = candidates[at].Name
				candidates = slices.Delete(candidates, at, at+1)
			}
		}
	}
	hasSameAddress := func(old, t target) bool { return hasSamePath(old, t) && slices.Equal(old.servers(), t.servers()) }
	hasNewName := func(t target) bool { return !slices.Contains(before.targetNames(), t.Name) }
	match(func(old, t target) bool { return old.Name == t.Name && hasSameAddress(old, t) })
	match(func(old, t target) bool { // several targets can share an address
		isAlike := old.URL == t.URL && old.When == t.When && slices.Equal(old.Tables, t.Tables)
		isRenamed := hasNewName(t) || slices.Contains(c.targetNames(), old.Name)
		return isAlike && isRenamed && hasSameAddress(old, t)
	})
	match(func(old, t target) bool { return old.Name == t.Name })
	match(func(old, t target) bool { return hasNewName(t) && hasSameAddress(old, t) })
	return formers
}

// hasSamePath reports whether two targets of events write to the same place if their servers are equal.
func hasSamePath(a, b target) bool {
	if a.endpoint.Class != b.endpoint.Class || a.Path != b.Path || a.topicFormat() != b.topicFormat() {
		return false
	}
	keys := Member{Config: settings{config.ConnectorClass: a.endpoint.Class}}.keys()
	return !slices.ContainsFunc(a.endpoint.Params, func(p connectors.Param) bool {
		key, _ := keys.Lookup(p.Key)
		isName := key.Type == configdef.String && key.Rows == configdef.RowsChange
		return isName && a.Config[p.Key] != b.Config[p.Key]
	})
}

// continueEventTargets gives the targets of events their former sinks. The layout must be final for the
// sources and the shared steps. newRows means that the state of steps no longer fits the sources' rows.
func (c *change) continueEventTargets(ctx context.Context, before *definition, l *layout, newRows bool) {
	formers, stored := c.formerEventTargets(before), layoutOf(c.old, l.topicPrefix)
	for _, t := range c.targets {
		if formers[t.Name] == "" {
			continue
		}
		old := before.target(formers[t.Name])
		l.inherit(t.Name, stored, old.Name)
		c.continueTarget(old, t, l)
		c.continueOwnSteps(old.Name, t, l, newRows)
		if hasSamePath(old, t) && isSameServer(ctx, site{address: old.address}, site{address: t.address}) {
			continue
		}
		history := l.events[t.Name]
		history.destination = newID(history.destination)
		l.events[t.Name] = history
		if t.loads() {
			c.addLoad(t.Name, c.inputsOf(t, t.Tables))
		}
	}
}

func isSameServer(ctx context.Context, a, b site) bool {
	return slices.Equal(a.servers(), b.servers()) || a.isAliasOf(ctx, b)
}

// continueOwnSteps keeps the step connectors of a target of events if they still fit, and otherwise
// replaces them.
func (c *change) continueOwnSteps(former string, t target, l *layout, newRows bool) {
	history := l.events[t.Name]
	for outside := range len(t.Steps) + 1 {
		tried := history
		tried.outsideMin = outside
		l.events[t.Name] = tried
		if c.keepsSteps(former, t.Name, l, newRows) {
			return
		}
	}
	l.events[t.Name] = history
	l.renewSteps(t.Name)
	if inputs := stateInputs(t.Steps...); len(inputs) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, inputs))
	}
}

// keepsSteps reports whether the step connectors of a source or target can continue in a layout.
func (c *change) keepsSteps(former, part string, l *layout, newRows bool) bool {
	next := &Pipeline{Members: c.expand(l)}
	fits := func(old, next Member) bool {
		hasStaleState := newRows && keepsState(old.Config)
		return keepsRows(old, next) && slices.Equal(old.inputs(), next.inputs()) && !hasStaleState
	}
	return slices.EqualFunc(membersOf(c.old.With(api.RoleStep), former), membersOf(next.With(api.RoleStep), part), fits)
}

// carryEvents keeps the connectors that carry events in the layout of a renewed pipeline. It returns the
// sources whose rows are new to the targets of events.
func (c *change) carryEvents(ctx context.Context, l *layout) (unread []string) {
	before, err := define(c.old.Spec)
	if err != nil || c.old.Outdated != nil || len(c.formerEventTargets(before)) == 0 {
		return nil
	}
	stored := layoutOf(c.old, l.topicPrefix)
	l.secret, l.parks = stored.secret, stored.parks
	newRows := false
	for _, s := range c.sources {
		at := slices.Index(before.sourceNames(), s.Name)
		if at >= 0 && c.keepSource(ctx, before, before.sources[at], s, l) {
			newRows = c.continueSharedSteps(s.Name, l) || newRows
		} else if at < 0 || before.sources[at].Path != s.Path {
			unread = append(unread, s.Name)
		}
	}
	for _, t := range c.targets {
		l.late[t.Name] = t.loads() && len(l.continued) > 0
	}
	c.continueEventTargets(ctx, before, l, newRows)
	return unread
}

// keepSource gives a source its former connector if the stored position still has a meaning, and
// reports whether it has.
func (c *change) keepSource(ctx context.Context, before *definition, old, s source, l *layout) bool {
	if c.broken[s.Name] || old.endpoint != s.endpoint {
		return false
	}
	was, members := c.old.End(s.Name), c.expand(l)
	unmoved := (&Pipeline{Members: c.withPlacesOf(before).expand(l)}).End(s.Name)
	isMoved := !isSameServer(ctx, site{old.address, was}, siteOf(s.address, members, s.Name))
	checksPosition := c.heals && s.awaitsRepairs() // it reports a gap if the position is not in this log
	switch {
	case !was.sharesObjects(unmoved):
		return false
	case (isMoved || old.Path != s.Path) && !checksPosition:
		return false
	case s.endpoint.Source.Records && c.needsRecordsAgain(ctx, was, unmoved):
		return false
	case isMoved:
		c.moved = append(c.moved, was)
	}
	l.inherit(s.Name, layoutOf(c.old, l.topicPrefix), s.Name)
	return true
}

// needsRecordsAgain reports whether a source of plain records must begin anew: its tables change, or a
// copy needs the records of a table without a key, which only a new connector reads again.
func (c *change) needsRecordsAgain(ctx context.Context, old, next Member) bool {
	isCopy := func(t target) bool { return !t.endpoint.Target.Events }
	loadsCopies := old.reloads() == connectors.ReloadsKept && slices.ContainsFunc(c.targets, isCopy)
	return changesSourceRows(old, next) || loadsCopies && !next.hasKeys(ctx)
}

// hasKeys reports whether all tables of a source of records are known to have a key. Oracle's tables,
// change events and compacted topics have one without a declaration.
func (m Member) hasKeys(ctx context.Context) (has bool) {
	if key := m.Config[connectors.TableKeyKey]; key != "" {
		return key != contract.RowColumn
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	lacksKey := func(t connectors.SurveyedTable) bool { return t.NoReload }
	_ = m.call(func(p *connectors.Plugin, resolved settings) error { // the plan reports a failed survey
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

// changesSourceRows is the opposite of keepsRows for two sources, whatever their names.
func changesSourceRows(old, next Member) bool {
	next.Name, next.Config = old.Name, merge(settings{}, next.Config)
	for _, key := range []string{config.Name, connectors.StreamTopicKey} {
		next.Config[key] = old.Config[key]
	}
	return !keepsRows(old, next)
}

// continueSharedSteps keeps the step connectors behind a kept source if they still fit. It reports
// whether the source's rows change.
func (c *change) continueSharedSteps(source string, l *layout) (newRows bool) {
	next := &Pipeline{Members: c.expand(l)}
	newRows = changesSourceRows(c.old.End(source), next.End(source))
	if !c.keepsSteps(source, source, l, newRows) {
		l.renewSteps(source)
	}
	return newRows
}

// isNew reports whether the change creates a connector of the next pipeline.
func (c *change) isNew(m Member) bool { return c.old.member(m.Name).Name == "" }

// hasLoad reports whether a target of events keeps its sink and its destination, and so needs no load.
func (c *change) hasLoad(target string) bool {
	sink := c.next.End(target)
	isSameDestination := sink.Config[config.StreamDestination] == c.old.member(sink.Name).Config[config.StreamDestination]
	return sink.AsTarget().Events && !c.isNew(sink) && isSameDestination
}
