package stored

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// This file decides which rows a changed step or config affects.

// TablesOf returns the patterns of the tables that a step reads.
func TablesOf(s api.PipelineStep) (patterns []string) {
	keys := definition.StepConfig("", s)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if key != definition.KeySumTable && (!strings.HasPrefix(key, "join.") || !strings.HasSuffix(key, ".table")) {
			continue
		}
		if strings.Count(keys[key], ".") > 1 { // it may begin with the source's name
			return definition.AllTables
		}
		patterns = append(patterns, definition.Literal(keys[key]))
	}
	if patterns = append(patterns, s.Tables...); len(patterns) == 0 {
		return definition.AllTables
	}
	return patterns
}

// StateInputs returns the patterns of the tables from which some steps build their state.
func StateInputs(steps ...api.PipelineStep) (patterns []string) {
	for _, s := range steps {
		if definition.KeepsState(definition.StepConfig("", s)) {
			patterns = append(patterns, TablesOf(s)...)
		}
	}
	return patterns
}

// ChangedTables returns the patterns of the tables for which two lists of steps give other rows.
func ChangedTables(before, after []api.PipelineStep) (patterns []string) {
	for _, step := range after {
		at := slices.IndexFunc(before, func(old api.PipelineStep) bool { return SameResults(old, step) })
		if at < 0 {
			patterns = append(patterns, TablesOf(step)...)
			continue
		}
		for _, passed := range before[:at] { // removed, or moved behind this step
			patterns = append(patterns, TablesOf(passed)...)
		}
		was, now := TablesOf(before[at]), TablesOf(step)
		patterns = append(patterns, slices.DeleteFunc(slices.Concat(was, now), func(pattern string) bool {
			return slices.Contains(was, pattern) && slices.Contains(now, pattern)
		})...)
		before = before[at+1:]
	}
	for _, removed := range before {
		patterns = append(patterns, TablesOf(removed)...)
	}
	return patterns
}

// SameResults reports whether two steps make the same of a row that both get.
func SameResults(a, b api.PipelineStep) bool {
	a.Tables, b.Tables = nil, nil
	keys := definition.StepConfig("", b)
	return !Member{Config: definition.Merge(definition.Settings{config.ConnectorClass: definition.StepClass()},
		keys)}.Keys().
		ChangesRows(definition.StepConfig("", a), keys)
}

// KeepsRows reports whether a connector can continue with another config. It leaves the changes of
// steps without state to ChangedTables.
func KeepsRows(old, next Member) bool {
	return old.Name == next.Name && !next.Keys().ChangesRows(WithoutSteps(old.Config), WithoutSteps(next.Config))
}

var (
	stepAlias = regexp.MustCompile(`^(step\d+|` + definition.AliasSelect + `|` + definition.AliasFunction + `)$`)
	stepKey   = regexp.MustCompile(`^(function\.|transform\.(mapping|tables|select))`)
)

// WithoutSteps returns a config without the keys of mappings and functions that keep no state.
func WithoutSteps(c definition.Settings) definition.Settings {
	if definition.KeepsState(c) {
		return c
	}
	c = maps.Clone(c)
	maps.DeleteFunc(c, func(key, _ string) bool {
		parts := strings.SplitN(key, ".", 3)
		return stepKey.MatchString(key) || parts[0] == definition.TransformsKey && len(parts) == 3 &&
			stepAlias.MatchString(parts[1])
	})
	c[definition.TransformsKey] = definition.JoinList(slices.DeleteFunc(strings.Split(c[definition.TransformsKey], ","),
		stepAlias.MatchString)...)
	return c
}

// Keys declares the keys of a member's config, with their effects on rows.
func (m Member) Keys() *configdef.Spec {
	class := m.Config[config.ConnectorClass]
	spec := config.Connector(connectors.KindSink) // only targets are in programs, which this node may lack
	if p, ok := connectors.Lookup(class); ok {
		spec = config.Full(p)
	}
	if e := connectors.EndpointOf(class); e != nil {
		spec = spec.Declare(e.RowEffects...)
	}
	// The other settings of transforms and converters fall to their prefixes, because their
	// defaults vary.
	staying := slices.DeleteFunc(smt.SpecOf(m.Config).With(convert.AllSettings()).Keys(),
		func(k configdef.Key) bool { return k.Rows != configdef.RowsStay })
	return configdef.New(staying...).With(spec)
}
