package watch

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// lingerLead lets a sink with linger.ms fill one batch while it writes another.
const lingerLead = 16 << 20

// WithReaders returns members whose sources know the routes to their sinks, and so pace their loads.
// Cluster.Store calls it, because a load would wait for ever for a sink that has been replaced. So a
// change of the targets restarts the sources.
func WithReaders(p *stored.Pipeline) (members []stored.Member, changed bool) {
	members = slices.Clone(p.Members)
	for i, m := range members {
		if m.Role != api.RoleSource || m.Topic() == "" {
			continue
		}
		var routes []string
		for _, route := range routesFrom(p, m.Topic()) {
			routes = append(routes, route.String())
		}
		if readers := strings.Join(routes, ","); readers != m.Config[config.StreamReaders] {
			members[i].Config, changed = maps.Clone(m.Config), true
			members[i].Config[config.StreamReaders] = readers
		}
		if m.Config[keyReadOrder] == "" && hasKey(m, keyReadOrder) && publishesLoads(p) {
			members[i].Config, changed = maps.Clone(members[i].Config), true
			members[i].Config[keyReadOrder] = "key"
		}
	}
	return members, changed
}

// keyReadOrder is the key of a source that can load in storage order.
const keyReadOrder = "snapshot.read.order"

func hasKey(m stored.Member, name string) (has bool) {
	if plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass]); ok {
		_, has = plugin.Spec.Lookup(name)
	}
	return has
}

// publishesLoads reports whether a target of events gets loaded rows. It must get each row as such, but
// in storage order a row that moves may arrive only with its update, which the target can filter out.
func publishesLoads(p *stored.Pipeline) bool {
	d, err := definition.Define(p.Spec)
	return err != nil || slices.ContainsFunc(d.Targets, func(t definition.Target) bool {
		return t.Endpoint.Target.Events && (t.Loads() || t.Reloads())
	})
}

// routesFrom returns the routes from a topic to all sinks that get its rows.
func routesFrom(p *stored.Pipeline, topic string) (routes []pacing.Route) {
	for _, m := range p.Members {
		if !slices.Contains(m.Inputs(), topic) {
			continue
		}
		hop := []pacing.Hop{{Topic: topic, Reader: m.Name}}
		if m.Role == api.RoleTarget {
			routes = append(routes, pacing.Route{Hops: hop, Floor: leadFloor(m)})
			continue
		}
		for _, rest := range routesFrom(p, m.Topic()) {
			routes = append(routes, pacing.Route{Hops: slices.Concat(hop, rest.Hops), Floor: rest.Floor})
		}
	}
	return routes
}

// leadFloor returns the pacing.Route.Floor of a sink. A sink that gathers files stores its offsets
// only after minutes, and delays all changes for as long.
func leadFloor(m stored.Member) int64 {
	gathers := m.AsTarget().Gathers
	if plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass]); ok && plugin.NewSink != nil && !gathers {
		_, gathers = plugin.NewSink().(connectors.Gatherer)
	}
	switch linger := m.Config[config.Linger]; {
	case gathers:
		return math.MaxInt64
	case linger != "" && linger != "0":
		return lingerLead
	}
	return 0
}

// calmTime is how long a pipeline must have streamed before readersUpgrade restarts its sources.
const calmTime = 10 * time.Second

// readersUpgrade gives stream.readers to a pipeline of an earlier release. That restarts its sources,
// so it waits while they have problems or loads: a user may just be skipping a row.
type readersUpgrade struct {
	// checked is the last Pipeline.Index that has needed nothing.
	checked uint64
	// busyAt is the last time at which the pipeline was not streaming.
	busyAt time.Time
}

func (u *readersUpgrade) run(ctx context.Context, s *Leader, o status.Observation, now time.Time) error {
	if o.Index == u.checked || o.Changing() {
		return nil
	}
	if _, lacksReaders := WithReaders(o.Pipeline); !lacksReaders {
		u.checked = o.Index
		return nil
	}
	if u.busyAt.IsZero() || o.CutoverRequest != nil || o.Status().State != api.PipelineStreaming {
		u.busyAt = now
	}
	if now.Sub(u.busyAt) < calmTime {
		return nil
	}
	return s.replays.IfUnchanged(ctx, o.Pipeline, func() error {
		return s.cluster.Store(ctx, o.Pipeline, "sources get the routes to their targets")
	})
}
