package watch

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// lingerLead lets a sink with linger.ms fill one batch while it writes another.
const lingerLead = 16 << 20

// WithReaders returns members whose sources know the routes to their sinks, and so pace their loads.
// Cluster.Store calls it, because a load would wait for ever for a sink that has been replaced. So a
// change of the targets restarts the sources.
func WithReaders(p *stored.Pipeline) []stored.Member {
	members := slices.Clone(p.Members)
	for i, m := range members {
		if m.Role != api.RoleSource || m.Topic() == "" {
			continue
		}
		var routes []string
		for _, route := range routesFrom(p, m.Topic()) {
			routes = append(routes, route.String())
		}
		c := maps.Clone(m.Config)
		if len(routes) > 0 || c[config.StreamReaders] != "" {
			c[config.StreamReaders] = strings.Join(routes, ",")
		}
		if c[keyReadOrder] == "" && hasKey(m, keyReadOrder) && publishesLoads(p) {
			c[keyReadOrder] = "key"
		}
		members[i].Config = c
	}
	return members
}

// keyReadOrder is the key of a source that can load in storage order.
const keyReadOrder = "snapshot.read.order"

func hasKey(m stored.Member, name string) (has bool) {
	if plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass]); ok {
		_, has = plugin.Spec.Lookup(name)
	}
	return has
}

// publishesLoads reports whether a target of events gets loaded rows. In storage order, a row that
// is updated during the load can be loaded twice. A copy writes by key, but a receiver would get
// two events.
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
