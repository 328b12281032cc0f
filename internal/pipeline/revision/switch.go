package revision

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// switchedTargets returns the old names of the targets of events that must deliver all their changes
// before the next connectors start.
func switchedTargets(old, next *stored.Pipeline) (names []string) {
	for _, sink := range old.With(api.RoleTarget) {
		strands := func(topic string) bool { return !keepsBacklog(old.ChainTo(sink, topic), next) }
		isKept := sink.AsTarget().Events && next.Member(sink.Name).Name != ""
		if isKept && (slices.ContainsFunc(sink.Inputs(), strands) || stored.WidensTransactions(old, next, sink.Name)) {
			names = append(names, sink.Part)
		}
	}
	return names
}

// keepsBacklog reports whether the changes in a chain's topics still arrive, and are right, in the next
// pipeline. If the steps of two connectors change, a change between them would pass a mixture of both
// definitions: a mask that has moved would run twice, or never.
func keepsBacklog(chain []stored.Member, next *stored.Pipeline) bool {
	edited := 0
	for i, old := range chain {
		now := next.Member(old.Name)
		switch {
		case now.Name == "":
			return false
		case i > 0 && !slices.Contains(now.Inputs(), chain[i-1].Topic()):
			return false
		case i == 0 && now.Keys().ChangesRows(ConverterKeys(old.Config), ConverterKeys(now.Config)):
			return false
		case !maps.Equal(stepRules(old), stepRules(now)):
			edited++
		}
	}
	return edited <= 1
}

// ConverterKeys returns the keys of a config that choose its format.
func ConverterKeys(c definition.Settings) definition.Settings {
	c = maps.Clone(c)
	maps.DeleteFunc(c, func(key, _ string) bool {
		return !strings.HasPrefix(key, config.ValueConverter) && !strings.HasPrefix(key, config.KeyConverter)
	})
	return c
}

// stepRules returns the keys that decide the results of the user's steps and condition in a connector.
// The condition counts because it may read a column that only the edited steps before it add.
func stepRules(m stored.Member) definition.Settings {
	m.Config = maps.Clone(m.Config)
	maps.DeleteFunc(m.Config, func(key, _ string) bool {
		return strings.Contains(key, "."+definition.AliasSelect+".") && !strings.HasSuffix(key, ".when")
	})
	return stored.RowRules(m)
}

// RedirectedSinks returns the kept sinks of events whose next config may lead to a destination without
// their offsets.
func RedirectedSinks(old, next *stored.Pipeline) (sinks []stored.Member) {
	for _, m := range old.With(api.RoleTarget) {
		if now := next.Member(m.Name); m.AsTarget().Events && now.Name != "" && !stored.KeepsRows(m, now) {
			sinks = append(sinks, m)
		}
	}
	return sinks
}

// HandOverTime limits the wait for the targets before connectors are replaced.
const HandOverTime = 30 * time.Second
