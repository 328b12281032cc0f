package connect

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// partKinds are the plugins that REST lists beside the connectors.
var partKinds = map[connectorv1.Kind]connectors.PartKind{
	connectorv1.Kind_KIND_CONVERTER:        connectors.PartConverter,
	connectorv1.Kind_KIND_HEADER_CONVERTER: connectors.PartHeaderConverter,
	connectorv1.Kind_KIND_TRANSFORMATION:   connectors.PartTransformation,
	connectorv1.Kind_KIND_PREDICATE:        connectors.PartPredicate,
}

// registerParts makes the plugins' converters, transforms and predicates known. Kafka Connect, too, lists a class once
// for each version.
func (h *Hosts) registerParts() {
	type id struct {
		class, version string
		kind           connectorv1.Kind
	}
	seen := map[id]bool{}
	for _, f := range h.folders {
		for _, c := range f.classes {
			if kind := partKinds[c.Kind]; kind != "" && !seen[id{c.Name, c.Version, c.Kind}] {
				seen[id{c.Name, c.Version, c.Kind}] = true
				connectors.RegisterPart(connectors.Part{
					Class: c.Name, Kind: kind, Version: known(c.Version),
					Spec: specOf(c.Config),
					Open: func(ctx context.Context, config connectors.PartConfig) (connectors.PartInstance, error) {
						return h.openPart(ctx, c, config)
					},
				})
			}
		}
	}
}

// known returns a plugin's version; empty: it has none, which Kafka Connect's classes call undefined.
func known(version string) string {
	if version == "undefined" {
		return ""
	}
	return version
}

// className returns the full name of a config's connector class.
func className(config map[string]string) string {
	if p, ok := connectors.Lookup(config["connector.class"]); ok {
		return p.Class
	}
	return config["connector.class"]
}

// examine has the plugin check a config, and returns its keys with those of the config's converters and transforms.
func (h *Hosts) examine(ctx context.Context, config map[string]string) ([]configdef.Problem, []connectors.KeyState) {
	bad := func(err error) ([]configdef.Problem, []connectors.KeyState) {
		text := fmt.Sprintf("The plugin cannot check the config: %v", err)
		return []configdef.Problem{{Key: "connector.class", Value: config["connector.class"], Message: text}}, nil
	}
	x, release, err := h.acquire(ctx, h.needed(config))
	if err != nil {
		return bad(err)
	}
	defer release()
	m := h.split(config)
	r, err := x.Validate(ctx, &connectorv1.ValidateRequest{Config: m.java})
	if err != nil {
		return bad(plain(err))
	}
	problems := append(m.check(ctx), checkMember(config)...)
	var keys []connectors.KeyState
	for _, k := range r.Keys {
		for _, e := range k.Errors {
			problems = append(problems, decodeProblem(k.Name, config[k.Name], e))
		}
		if k.Definition == nil {
			continue
		}
		if key, ok := keyOf(k.Definition); ok {
			keys = append(keys, connectors.KeyState{Key: key, Recommended: distinct(k.Recommended), Hidden: !k.Visible})
		}
	}
	return problems, keys
}

// distinct leaves out what comes again: Kafka Connect recommends a class once for each of its versions.
func distinct(values []string) (out []string) {
	seen := map[string]bool{}
	for _, v := range values {
		if v = strings.TrimSpace(v); !seen[v] {
			seen[v] = true
			out = append(out, v)
		}
	}
	return out
}
