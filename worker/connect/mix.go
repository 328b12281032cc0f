package connect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// mix is a plugin's config, divided between Java and the worker. A record crosses between them once:
//
//	source:  task ─► Java's transforms ─┼─► the worker's transforms ─► the worker's converters
//	sink:    the worker's converters ─► the worker's transforms ─┼─► Java's transforms ─► task
//
// Java runs every class that it has, so a config from Kafka Connect gives the same bytes here. A plugin's class on the
// worker's side runs as a part.
type mix struct {
	java map[string]string
	// own has the keys of the worker's converters and transforms; nil: Java runs them all.
	own    map[string]string
	source bool
}

const (
	keyConverter    = "key.converter"
	valueConverter  = "value.converter"
	headerConverter = "header.converter"
	// kafkaPackage has the classes that come with the host.
	kafkaPackage = "org.apache.kafka."
)

// split divides a connector's config.
func (h *Hosts) split(config map[string]string) mix {
	m := mix{java: smt.WithoutStage(config)}
	if p, ok := connectors.Lookup(config["connector.class"]); ok {
		m.source = p.Kind == connectors.KindSource
	}
	given := maps.Clone(m.java)
	inJava, inWorker := h.splitTransforms(m.java, m.source)
	ownValue := h.lacksConverter(given[valueConverter])
	if len(inWorker) == 0 && !ownValue && !h.lacksConverter(given[keyConverter]) {
		m.java = javaConfig(m.java)
		return m
	}
	m.own = map[string]string{}
	for _, key := range []string{keyConverter, valueConverter} {
		copyPrefixed(m.own, given, key+".")
		maps.DeleteFunc(m.java, func(k, _ string) bool { return strings.HasPrefix(k, key+".") })
		m.own[key], m.java[key] = cmp.Or(given[key], converters[convert.JSON]), converters[convert.JSON]
		m.java[key+".schemas.enable"], m.java[key+".replace.null.with.default"] = "true", "false"
		m.java[key+".millrace.bridge"] = "true" // see Bridge.java
	}
	if ownValue && given[keyConverter] == "" {
		m.own[keyConverter] = convert.JSON // as with built-in connectors
	}
	if len(inWorker) > 0 {
		m.moveTransforms(given, inJava, inWorker)
	}
	m.java = javaConfig(m.java)
	return m
}

// splitTransforms returns the aliases of the transforms that Java runs, and of those that the worker runs. It
// completes short class names in config, since Java does not know all of Millrace's.
func (h *Hosts) splitTransforms(config map[string]string, source bool) (inJava, inWorker []string) {
	aliases := list(config[smt.Transforms])
	first, last := len(aliases), -1 // of those that Java lacks
	for i, alias := range aliases {
		key := smt.Transforms + "." + alias + ".type"
		name := strings.TrimSpace(config[key])
		class, known := smt.ClassOf(name)
		switch {
		case !known || h.has(name):
		case strings.HasPrefix(class, kafkaPackage) || h.has(class):
			config[key] = class
		default:
			first, last = min(first, i), i
		}
	}
	if source {
		return aliases[:first], aliases[first:]
	}
	return aliases[last+1:], aliases[:last+1]
}

// moveTransforms gives the worker its transforms, and copies of their predicates.
func (m *mix) moveTransforms(given map[string]string, inJava, inWorker []string) {
	var predicates []string
	for _, alias := range inWorker {
		prefix := smt.Transforms + "." + alias + "."
		copyPrefixed(m.own, given, prefix)
		maps.DeleteFunc(m.java, func(k, _ string) bool { return strings.HasPrefix(k, prefix) })
		name := given[prefix+"predicate"]
		if slices.Contains(list(given[smt.Predicates]), name) && !slices.Contains(predicates, name) {
			predicates = append(predicates, name)
			copyPrefixed(m.own, given, smt.Predicates+"."+name+".")
		}
	}
	m.own[smt.Transforms], m.own[smt.Predicates] = strings.Join(inWorker, ","), strings.Join(predicates, ",")
	if m.java[smt.Transforms] = strings.Join(inJava, ","); len(inJava) == 0 {
		delete(m.java, smt.Transforms)
	}
}

// lacksConverter reports whether Millrace has a converter that Java has not.
func (h *Hosts) lacksConverter(given string) bool {
	name, known := convert.Named(given)
	return known && converters[name] == "" && !h.has(given)
}

// has reports whether a plugin has a class that a config may call name.
func (h *Hosts) has(name string) bool {
	return slices.ContainsFunc(h.folders, func(f *folder) bool { return f.has(map[string]bool{name: true}) })
}

// check returns the problems of the keys that the worker runs.
func (m *mix) check(ctx context.Context) []configdef.Problem {
	if m.own == nil {
		return nil
	}
	problems := append(convert.Check(convert.PluginConfig(m.own)), smt.Check(m.own, m.source)...)
	header := m.java[headerConverter]
	text := header == "" || header == converters[convert.Simple] || header == converters[convert.String]
	if m.own[smt.Transforms] != "" && !text {
		problems = append(problems, configdef.Invalid(headerConverter, header, fmt.Sprintf(
			"Millrace runs the transforms %s for this plugin, and they need headers as text; use simple or string",
			m.own[smt.Transforms])))
	}
	return append(problems, smt.CheckPlugins(ctx, m.own, m.source)...)
}

// list returns the items of a comma-separated list.
func list(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// copyPrefixed copies the keys that begin with prefix.
func copyPrefixed(to, from map[string]string, prefix string) {
	for k, v := range from {
		if strings.HasPrefix(k, prefix) {
			to[k] = v
		}
	}
}
