package smt

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
)

// Starter starts a plugin's converter, transform or predicate, and returns its connectors.PartInstance.Apply.
type Starter func(connectors.Part, connectors.PartConfig) (func(*record.Record) (bool, error), error)

// Plugins returns a Starter whose instances work until ctx ends, and a function that closes them all. log may be nil.
// watch, if not nil, is called before each call of a plugin, and its result after it.
func Plugins(ctx context.Context, connector string, log *slog.Logger, watch func() func()) (_ Starter, stop func()) {
	if watch == nil {
		watch = func() func() { return func() {} }
	}
	var started []connectors.PartInstance
	start := func(p connectors.Part, c connectors.PartConfig) (func(*record.Record) (bool, error), error) {
		defer watch()()
		c.Connector, c.Logger = connector, log
		instance, err := p.Open(ctx, c)
		if err != nil {
			return nil, err
		}
		started = append(started, instance)
		return func(r *record.Record) (bool, error) {
			defer watch()()
			return instance.Apply(ctx, r)
		}, nil
	}
	return start, func() {
		for _, instance := range started {
			instance.Close()
		}
	}
}

// CheckPlugins starts the plugins' classes that a config names, and returns a problem for each that does not start.
func CheckPlugins(ctx context.Context, given map[string]string, source bool) (problems []configdef.Problem) {
	start, stop := Plugins(ctx, given["name"], nil, nil)
	defer stop()
	steps, _ := parse(given, Options{Source: source})
	for _, p := range pluginsOf(steps, converters(given, source)) {
		if _, err := start(p.part, p.config); err != nil {
			problems = append(problems, wrong(p.key, given[p.key], "%v", err)...)
		}
	}
	return problems
}

// plugged is a class of a plugin in a chain.
type plugged struct {
	key    string // that names the class
	part   connectors.Part
	config connectors.PartConfig
	run    func(*record.Record) (bool, error) // set when it has started
}

func (p *plugged) apply(r *record.Record) (bool, error) { return p.run(r) }

// pluginClass returns the class of a plugin's transform or predicate.
func pluginClass(list, name string) (*class, bool) {
	kind := connectors.PartTransformation
	if list == Predicates {
		kind = connectors.PartPredicate
	}
	p, ok := connectors.LookupPart(kind, name)
	return &class{name: p.Class, spec: p.Spec, plugin: &p}, ok
}

// plug returns the place of a plugin's transform or predicate in a chain.
func (it *item) plug(source bool) *plugged {
	settings := maps.Clone(it.given)
	delete(settings, "type")
	if it.class.plugin.Kind == connectors.PartTransformation {
		delete(settings, "predicate")
		delete(settings, "negate")
	}
	config := connectors.PartConfig{Settings: settings, Source: source}
	return &plugged{key: it.prefix + "type", part: *it.class.plugin, config: config}
}

// converters returns a config's converters that belong to plugins, in the order in which Kafka Connect calls them.
func converters(given map[string]string, source bool) (out []*plugged) {
	keys := []string{"key.converter", "value.converter", "header.converter"}
	if source {
		keys = []string{"header.converter", "key.converter", "value.converter"}
	}
	for _, key := range keys {
		part, ok := convert.FromPlugin(key, given[key])
		if !ok {
			continue
		}
		config := connectors.PartConfig{Settings: map[string]string{}, Source: source, Key: key == "key.converter"}
		for k, v := range given {
			if rest, ok := strings.CutPrefix(k, key+"."); ok {
				config.Settings[rest] = v
			}
		}
		out = append(out, &plugged{key: key, part: part, config: config})
	}
	return out
}

// pluginsOf returns all classes of plugins in a chain.
func pluginsOf(steps []step, converters []*plugged) []*plugged {
	out := slices.Clone(converters)
	for _, s := range steps {
		if p, ok := s.transform.(*plugged); ok {
			out = append(out, p)
		}
		if s.whenPlugin != nil {
			out = append(out, s.whenPlugin)
		}
	}
	return out
}

// convert runs the plugins' converters.
func (c *Chain) convert(r *record.Record) error {
	for _, p := range c.converters {
		if _, err := p.run(r); err != nil {
			return &converterError{p.part.Kind, fmt.Errorf("%s: %w", p.key, err)}
		}
	}
	return nil
}

// converterError is a converter's failure within a chain.
type converterError struct {
	kind connectors.PartKind
	error
}

// Unwrap returns the cause.
func (e *converterError) Unwrap() error { return e.error }

// Stage returns the stage for the dead letter, in Kafka Connect's words.
func (e *converterError) Stage() string {
	if e.kind == connectors.PartHeaderConverter {
		return "HEADER_CONVERTER"
	}
	return "VALUE_CONVERTER"
}
