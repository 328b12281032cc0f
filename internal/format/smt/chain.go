package smt

import (
	"fmt"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// transform changes a record in place; false drops it.
type transform interface {
	apply(r *record.Record) (bool, error)
}

// predicate decides if a transform has a part in a record.
type predicate interface {
	holds(r *record.Record) bool
}

// Unfolder turns change events and their keys into structs; internal/format/convert has it.
type Unfolder interface {
	Key(topic string, k *record.KeyRow) (any, error)
	Value(topic string, c *record.ChangeEvent) (any, error)
	// Trace ties a source's transformed record to the key and value that it had before, so that
	// the converter can restore their types. Only converters may read the record afterwards.
	Trace(r *record.Record, key, value any)
}

// Options of a Chain.
type Options struct {
	// Source is true for sources, whose records have no place in a topic yet. NoTombstones: none comes behind its deletes (tombstones.on.delete=false).
	Source, NoTombstones bool
	Unfold               Unfolder
	// Fold makes a change event again of what is one; nil: values stay as they are.
	Fold func(r *record.Record) error
	// NamesSchemas: the converter writes schemas that are named for the topic, which a router must not rename.
	NamesSchemas bool
	// Start starts the classes of plugins; nil: a config with such a class is an error.
	Start Starter
}

// Chain is a connector's transforms in order. It also runs the converters that belong to plugins: last in a source, and
// first in a sink.
type Chain struct {
	steps      []step
	converters []*plugged
	opts       Options
}

type step struct {
	alias     string
	transform transform
	when      predicate // nil: always
	// whenPlugin replaces when if the predicate belongs to a plugin.
	whenPlugin *plugged
	negate     bool
}

// applies reports whether the step's predicate selects a record.
func (s *step) applies(r *record.Record) (bool, error) {
	if s.whenPlugin != nil {
		holds, err := s.whenPlugin.run(r)
		return holds != s.negate, err
	}
	return s.when == nil || s.when.holds(r) != s.negate, nil
}

// Any reports whether a config has transforms, or converters that run in their chain.
func Any(given map[string]string) bool {
	return given[Transforms] != "" || len(converters(given, false)) > 0
}

// New makes the chain of a config; nil where it has nothing to run. Its problems are those of Check and CheckPlugins.
func New(given map[string]string, o Options) (*Chain, error) {
	steps, problems := parse(given, o)
	c := &Chain{steps: steps, converters: converters(given, o.Source), opts: o}
	if len(problems) > 0 || len(steps)+len(c.converters) == 0 {
		return nil, configdef.AsError(problems)
	}
	for _, p := range pluginsOf(steps, c.converters) {
		if o.Start == nil {
			return nil, fmt.Errorf("%s: the class %s of a plugin cannot run here", p.key, p.part.Class)
		}
		var err error
		if p.run, err = o.Start(p.part, p.config); err != nil {
			return nil, fmt.Errorf("%s: %w", p.key, err)
		}
	}
	return c, nil
}

// Check returns what is wrong with the transforms and predicates of a config, each problem with its key.
func Check(given map[string]string, source bool) []configdef.Problem {
	_, problems := parse(given, Options{Source: source})
	return problems
}

// Apply runs the transforms on r, in place; false: it is dropped. After an error r is of no use.
func (c *Chain) Apply(r *record.Record) (bool, error) {
	if !c.opts.Source {
		if err := c.convert(r); err != nil {
			return false, err
		}
	}
	k, v := r.Key, r.Value
	keep, err := c.transform(r)
	if !keep || err != nil || !c.opts.Source {
		return keep, err
	}
	if len(c.converters) == 0 && c.opts.Unfold != nil {
		c.opts.Unfold.Trace(r, k, v)
	}
	return true, c.convert(r)
}

// transform is Apply without the converters.
func (c *Chain) transform(r *record.Record) (bool, error) {
	topic := r.Topic
	for i := range c.steps {
		s := &c.steps[i]
		if applies, err := s.applies(r); err != nil {
			return false, fmt.Errorf("predicate of transform %s: %w", s.alias, err)
		} else if !applies {
			continue
		}
		keep, err := s.transform.apply(r)
		if err != nil {
			return false, fmt.Errorf("transform %s: %w", s.alias, err)
		}
		if !keep {
			return false, nil
		}
	}
	if r.Topic != topic {
		if r.Origin == "" {
			r.Origin = topic
		}
		if c.opts.NamesSchemas {
			if err := c.unfold(r, topic); err != nil {
				return false, err
			}
		}
	}
	if c.opts.Fold != nil {
		return true, c.opts.Fold(r)
	}
	return true, nil
}

// unfold makes structs of the key and value, named for the topic that the record was made for.
func (c *Chain) unfold(r *record.Record, topic string) (err error) {
	o := &c.opts
	named := *r
	named.Topic = topic
	if r.Key, err = key.get(o, &named); err != nil {
		return err
	}
	r.Value, err = value.get(o, &named)
	return err
}

// part is the half of a record that a transform works on.
type part uint8

const (
	whole part = iota // the transform has no halves
	key
	value
)

// get returns the half, change events unfolded; the record keeps what it has.
func (p part) get(o *Options, r *record.Record) (any, error) {
	topic := r.Topic
	if r.Origin != "" && o.Source {
		topic = r.Origin // as Debezium's records do, schemas keep the name they were made with
	}
	if p == key {
		if k, ok := r.Key.(*record.KeyRow); ok {
			return o.Unfold.Key(topic, k)
		}
		return r.Key, nil
	}
	if c, ok := r.Value.(*record.ChangeEvent); ok {
		return o.Unfold.Value(topic, c)
	}
	return r.Value, nil
}

func (p part) set(r *record.Record, v any) {
	if p == key {
		r.Key = v
	} else {
		r.Value = v
	}
}
