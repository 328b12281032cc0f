package pipelinecheck

import (
	"context"
	"maps"
	"reflect"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
)

// effectsAge limits the use of cached effects, because a new pipeline can have the connector names of
// a deleted one.
const effectsAge = 10 * time.Minute

// EffectCache has the effects of functions that connectors have noted. The jobs of a node share it.
// A connector's effects only grow, so a comparison needs newer ones only when it finds a difference.
type EffectCache struct {
	mu      sync.Mutex // guards: entries
	entries map[string]effectEntry
}

type effectEntry struct {
	effects map[change.EffectID]change.Effect
	read    time.Time
}

func (c *EffectCache) cached(connector string) (effectEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.entries[connector]
	return entry, ok && time.Since(entry.read) < effectsAge
}

func (c *EffectCache) put(connector string, entry effectEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]effectEntry{}
	}
	maps.DeleteFunc(c.entries, func(_ string, e effectEntry) bool { return time.Since(e.read) >= effectsAge })
	c.entries[connector] = entry
}

// readEffects replaces a connector's entry in the cache. After an error, it has no effects.
func (c *Cluster) readEffects(ctx context.Context, connector string) (effectEntry, error) {
	entry := effectEntry{effects: map[change.EffectID]change.Effect{}, read: time.Now()}
	defer func() { c.Effects.put(connector, entry) }()
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return entry, err
	}
	defer admin.Close()
	notes, err := kafka.ReadNotes(ctx, c.Kafka(), admin, c.OffsetsTopic, connector)
	change.AddEffects(entry.effects, notes)
	return entry, err
}

// effectsOn returns derive.Route.Effects for the way from a source to a target.
func (s *session) effectsOn(source, target string) func(context.Context, change.EffectID) change.Effect {
	cache := s.cluster.Effects
	if cache == nil {
		return nil
	}
	return func(ctx context.Context, id change.EffectID) (effect change.Effect) {
		for _, m := range s.pipeline.Path(source, target) {
			entry, ok := cache.cached(m.Name)
			if !ok {
				entry, _ = s.cluster.readEffects(ctx, m.Name) // a difference makes replan read again
			}
			effect = effect.Union(entry.effects[id])
		}
		return effect
	}
}

// replan reads the effects of a pair's functions again, and reports whether the plan has changed. A
// task stores an effect before it writes the result, so the notes explain all rows that were read earlier.
func (s *session) replan(ctx context.Context, p *pair, table string, plan *columnPlan) (hasChanged bool, _ error) {
	if plan.limits.Function == "" {
		return false, nil
	}
	for _, m := range s.pipeline.Path(p.source.Part, p.sink.Part) {
		if _, err := s.cluster.readEffects(ctx, m.Name); err != nil {
			return false, err
		}
	}
	before := plan.limits
	*plan = s.planColumns(ctx, p, table)
	return !reflect.DeepEqual(before, plan.limits), nil
}
