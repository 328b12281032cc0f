package connectorcheck

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/smt"
)

// Connector is a connector of the cluster, with the topics that it has read or written.
type Connector struct {
	Name   string
	Config map[string]string
	Topics []string
}

// Lister is an optional interface of Connectors. Without it, a comparison knows only its own two
// connectors, and a repair deletes fewer rows.
type Lister interface {
	List(ctx context.Context) ([]Connector, error)
}

// REST implements Connectors and Lister with a node's REST API.
type REST struct{ *api.Client }

// List returns all connectors of the cluster.
func (r REST) List(ctx context.Context) (list []Connector, err error) {
	all, err := r.Expanded(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name].Info == nil {
			continue // deleted meanwhile
		}
		var used map[string]api.Topics
		err := r.Do(ctx, http.MethodGet, "/connectors/"+url.PathEscape(name)+"/topics", nil, &used)
		if err != nil && fault.KindOf(err) != fault.NotFound {
			return nil, err
		}
		list = append(list, Connector{Name: name, Config: all[name].Info.Config, Topics: used[name].Topics})
	}
	return list, nil
}

func (c Connector) is(kind connectors.Kind) bool {
	p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
	return ok && p.Kind == kind
}

// reads reports whether the connector's config subscribes to a topic.
func (c Connector) reads(topic string) bool {
	if rx := c.Config[config.TopicsRegex]; rx != "" {
		re, err := regexp.Compile("^(?:" + rx + ")$")
		return err == nil && re.MatchString(topic)
	}
	return slices.Contains(c.list(config.Topics), topic)
}

func (c Connector) list(key string) []string {
	return strings.FieldsFunc(c.Config[key], func(r rune) bool { return r == ',' || r == ' ' || r == '\n' })
}

// writes reports whether a source or transform has written to a topic, or is configured to.
func (c Connector) writes(topic string) bool {
	if c.is(connectors.KindSink) || topic == c.Config[config.DeadTopic] {
		return false
	}
	return topic == c.Config["transform.output.topic"] || slices.Contains(c.Topics, topic) && !c.reads(topic)
}

// reroutes reports whether one of the connector's transforms may change a record's topic or table.
func (c Connector) reroutes() bool {
	return slices.ContainsFunc(c.list(smt.Transforms), func(alias string) bool {
		class := c.Config[smt.Transforms+"."+alias+".type"]
		_, builtIn := smt.ClassOf(class)
		return !builtIn || strings.HasSuffix(class, "Router") || class == "function" || class == "mapping"
	})
}

// origin is a place where records enter a pipeline.
type origin struct {
	// source is the source connector. It is empty if no known connector writes the topic.
	source string
	// topic is the first topic of the records.
	topic string
	// table is nil if the records may belong to any table. Only the compared source's tables are
	// known exactly; other names are derived from the topic.
	table *record.Table
	// via names a transform connector that the records pass. It is empty if they pass none.
	via string
}

func (o origin) String() string {
	if o.source == "" {
		return "topic " + o.topic
	}
	return fmt.Sprintf("topic %s of connector %s", o.topic, o.source)
}

// wiring describes how records flow through the cluster's connectors.
type wiring struct {
	src, dst *end
	all      []Connector
	// listed is true if all has every connector of the cluster.
	listed bool
	// captured are the source's tables, and tablesOf the same by topic.
	captured []*record.Table
	tablesOf map[string][]*record.Table
	topics   map[string]bool
}

// wire reads the cluster's connectors. Both ends must be connectors.
func (c *Cluster) wire(ctx context.Context, src, dst *end, captured []connectors.SurveyedTable) (w *wiring, err error) {
	w = &wiring{
		src: src, dst: dst, all: []Connector{src.Connector, dst.Connector},
		tablesOf: map[string][]*record.Table{}, topics: map[string]bool{},
	}
	if l, ok := c.API.(Lister); ok {
		if w.all, err = l.List(ctx); err != nil {
			return nil, fmt.Errorf("cannot list the cluster's connectors: %w", err)
		}
		w.listed = true
	}
	for _, t := range captured {
		topic := src.carrier(t)
		w.tablesOf[topic], w.topics[topic] = append(w.tablesOf[topic], t.Table), true
		w.captured = append(w.captured, t.Table)
	}
	for _, x := range w.all {
		for _, topic := range slices.Concat(x.Topics, x.list(config.Topics), x.list("transform.output.topic")) {
			w.topics[topic] = true
		}
	}
	return w, nil
}

// inputs returns the topics that a sink or transform reads. A sink's earlier topics count too,
// because their rows are still in its target.
func (w *wiring) inputs(c Connector) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.topics)), func(topic string) bool {
		return !c.reads(topic) && (!c.is(connectors.KindSink) || !slices.Contains(c.Topics, topic))
	})
}

// origins traces the records of a topic back through all transform connectors.
func (w *wiring) origins(topic string) []origin { return w.trace(topic, "", map[string]bool{}) }

func (w *wiring) trace(topic, via string, seen map[string]bool) (out []origin) {
	if seen[topic] {
		return nil
	}
	seen[topic] = true
	own, written := w.tablesOf[topic], false
	for _, c := range w.all {
		if !c.writes(topic) {
			continue
		}
		written = true
		switch {
		case !c.is(connectors.KindSource):
			for _, input := range w.inputs(c) {
				out = append(out, w.trace(input, c.Name, seen)...)
			}
		case c.Name == w.src.Name && c.reroutes():
			own = w.captured
		case c.reroutes():
			out = append(out, origin{source: c.Name, topic: topic, via: via})
		case c.Name != w.src.Name || len(own) == 0:
			out = append(out, origin{source: c.Name, topic: topic, table: tableIn(topic), via: via})
		}
	}
	for _, t := range own {
		out = append(out, origin{source: w.src.Name, topic: topic, table: t, via: via})
	}
	if !written && len(own) == 0 {
		out = append(out, origin{topic: topic, table: tableIn(topic), via: via})
	}
	return out
}

// tableIn returns the table that a source would name a topic after.
func tableIn(topic string) *record.Table {
	parts := strings.Split(topic, ".")
	t := &record.Table{Name: parts[len(parts)-1]}
	if len(parts) > 1 {
		t.Database = parts[len(parts)-2]
	}
	return t
}

// detours explains for each captured table how its rows may reach the sink, other than through the
// table's own topic.
func (w *wiring) detours() map[*record.Table]string {
	found := map[*record.Table]string{}
	for _, topic := range w.inputs(w.dst.Connector) {
		if !w.dst.reads(topic) {
			continue
		}
		for _, o := range w.origins(topic) {
			switch {
			case o.source == w.src.Name && o.via != "":
				found[o.table] = "its rows reach the sink through connector " + o.via
			case o.source == w.src.Name && w.src.reroutes():
				found[o.table] = "the source's transforms may route its rows to topic " + topic
			case o.source == "" && !w.hasSourcePrefix(o.topic):
				for _, t := range w.captured {
					if found[t] == "" {
						found[t] = "its rows may reach the sink through topic " + o.topic + ", whose writer is unknown"
					}
				}
			}
		}
	}
	return found
}

// hasSourcePrefix reports whether a topic is named like those of a source, which may not have written it yet.
func (w *wiring) hasSourcePrefix(topic string) bool {
	return slices.ContainsFunc(w.all, func(c Connector) bool {
		return strings.HasPrefix(topic, c.Config["topic.prefix"]+".")
	})
}
