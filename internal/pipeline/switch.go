package pipeline

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
)

// This file finds the kept sinks of events that need more than a restart, by comparing the connectors
// before and after a change.

// inputs returns the topics that a step or sink reads.
func (m Member) inputs() []string {
	return strings.FieldsFunc(m.Config[config.Topics], func(r rune) bool { return r == ',' })
}

// switchedTargets returns the old names of the targets of events that must deliver all their changes
// before the next connectors start.
func switchedTargets(old, next *Pipeline) (names []string) {
	for _, sink := range old.With(api.RoleTarget) {
		strands := func(topic string) bool { return !keepsBacklog(old.chainTo(sink, topic), next) }
		isKept := sink.AsTarget().Events && next.member(sink.Name).Name != ""
		if isKept && (slices.ContainsFunc(sink.inputs(), strands) || widensTransactions(old, next, sink.Name)) {
			names = append(names, sink.Part)
		}
	}
	return names
}

// chainTo returns the connectors from a source to a reader, by way of one of the reader's topics.
func (p *Pipeline) chainTo(reader Member, topic string) []Member {
	for _, m := range p.Members {
		if topic != "" && m.Topic() == topic {
			return append(p.chainTo(m, m.Config[config.Topics]), reader)
		}
	}
	return []Member{reader}
}

// keepsBacklog reports whether the changes in a chain's topics still arrive, and are right, in the next
// pipeline. If the steps of two connectors change, a change between them would pass a mixture of both
// definitions: a mask that has moved would run twice, or never.
func keepsBacklog(chain []Member, next *Pipeline) bool {
	edited := 0
	for i, old := range chain {
		now := next.member(old.Name)
		switch {
		case now.Name == "":
			return false
		case i > 0 && !slices.Contains(now.inputs(), chain[i-1].Topic()):
			return false
		case i == 0 && now.keys().ChangesRows(converterKeys(old.Config), converterKeys(now.Config)):
			return false
		case !maps.Equal(stepRules(old), stepRules(now)):
			edited++
		}
	}
	return edited <= 1
}

func converterKeys(c settings) settings {
	c = maps.Clone(c)
	maps.DeleteFunc(c, func(key, _ string) bool {
		return !strings.HasPrefix(key, config.ValueConverter) && !strings.HasPrefix(key, config.KeyConverter)
	})
	return c
}

// stepRules returns the keys that decide the results of the user's steps and condition in a connector.
// The condition counts because it may read a column that only the edited steps before it add.
func stepRules(m Member) settings {
	m.Config = maps.Clone(m.Config)
	maps.DeleteFunc(m.Config, func(key, _ string) bool {
		return strings.Contains(key, "."+aliasSelect+".") && !strings.HasSuffix(key, ".when")
	})
	return rowRules(m)
}

// redirectedSinks returns the kept sinks of events whose next config may lead to a destination without
// their offsets.
func redirectedSinks(old, next *Pipeline) (sinks []Member) {
	for _, m := range old.With(api.RoleTarget) {
		if now := next.member(m.Name); m.AsTarget().Events && now.Name != "" && !keepsRows(m, now) {
			sinks = append(sinks, m)
		}
	}
	return sinks
}
