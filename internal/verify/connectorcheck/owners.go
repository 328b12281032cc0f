package connectorcheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// identifyWithin limits the time to learn which server another sink writes to.
const identifyWithin = 10 * time.Second

// writer is a sink that may write to the copy's database.
type writer struct {
	Connector
	// tables is nil if the names of the sink's tables are unknown.
	tables *connectors.Tables
	// foreign marks a sink that only the database knows: it was deleted, or belongs to another cluster.
	foreign bool
}

// protect marks the pairs whose extra rows a repair must keep. A repair deletes rows only if the
// source table is the only origin of the copy's rows.
func (c *Cluster) protect(ctx context.Context, w *wiring, pairs []*tablePair) error {
	if slices.ContainsFunc(w.all, func(x Connector) bool { return x.Config[config.TopicsRegex] != "" }) {
		if err := c.addBrokersTopics(ctx, w); err != nil {
			return fmt.Errorf("--repair needs the topics of the cluster's sinks: %w", err)
		}
	}
	writers, complete := w.writers(ctx)
	for _, p := range pairs {
		var why string
		switch {
		case !w.dst.Tables.Deletes:
			why = "the sink does not delete rows"
		case w.src.Source.SkipsDeletes:
			why = "the source skips deletes"
		case !complete:
			why = "the other writers of the database are unknown here; run millrace verify table --repair"
		default:
			why = w.otherOwner(writers, p)
		}
		if p.keeps = why != ""; p.keeps {
			c.warn("the repair does not delete rows that exist only in the copy of %s: %s", p.Source.Table, why)
		}
	}
	return nil
}

func (c *Cluster) addBrokersTopics(ctx context.Context, w *wiring) error {
	admin, err := c.Admin(ctx)
	if err != nil {
		return err
	}
	defer admin.Close()
	all, err := admin.TopicSizes(ctx)
	for topic := range all {
		w.topics[topic] = true
	}
	return err
}

// writers returns all sinks that may write to the copy's database, the compared one included.
// complete is false if neither the cluster nor the database lists them.
func (w *wiring) writers(ctx context.Context) (list []writer, complete bool) {
	stored, err := w.dst.storedTopics(ctx)
	for _, x := range w.all {
		if !x.is(connectors.KindSink) {
			continue
		}
		topics := stored[x.Name]
		delete(stored, x.Name)
		x.Topics = slices.Concat(x.Topics, topics)
		for _, topic := range topics {
			w.topics[topic] = true
		}
		if x.Name == w.dst.Name {
			list = append(list, writer{Connector: x, tables: w.dst.Tables})
		} else if tables, shares := w.dst.sharedWith(ctx, x); shares || len(topics) > 0 {
			list = append(list, writer{Connector: x, tables: tables})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		unknown := Connector{Name: name, Topics: stored[name]}
		list = append(list, writer{Connector: unknown, tables: w.dst.Tables, foreign: true})
	}
	return list, w.listed || stored != nil && err == nil
}

// storedTopics returns the topics of each sink that the copy's database has recorded. It returns
// nil if the database records none.
func (e *end) storedTopics(ctx context.Context) (map[string][]string, error) {
	if l, ok := e.Task.(contract.WriterLister); ok {
		return l.ListWriters(ctx, e.v, e.DB)
	}
	return nil, nil
}

// sharedWith reports whether another sink may write to this database, and how it names its tables.
func (e *end) sharedWith(ctx context.Context, other Connector) (tables *connectors.Tables, shares bool) {
	p, _ := connectors.Lookup(other.Config[config.ConnectorClass])
	name := e.DB.Name
	if p.Tables == nil { // a JDBC plugin, for example
		return nil, slices.ContainsFunc(slices.Collect(maps.Values(other.Config)), func(value string) bool {
			return strings.Contains(value, "/"+name) && (strings.HasPrefix(value, "jdbc:") || strings.Contains(value, "${"))
		})
	}
	_, resolved, problems := config.Parse(config.Full(p), other.Config)
	tables, err := p.Tables(resolved)
	// A missing password hides nothing, but any other unresolved reference may hide the place.
	if err != nil || slices.ContainsFunc(problems, func(x configdef.Problem) bool {
		given := other.Config[x.Key]
		return !strings.Contains(x.Key, "password") && strings.Contains(given[strings.LastIndexByte(given, '@')+1:], "${")
	}) {
		return nil, true
	}
	here, errHere := url.Parse(strings.TrimPrefix(e.Tables.Database.URL, "jdbc:"))
	there, errThere := url.Parse(strings.TrimPrefix(tables.Database.URL, "jdbc:"))
	if errHere != nil || errThere != nil {
		return tables, true
	}
	if database := strings.Trim(there.Path, "/"); database != "" && !strings.EqualFold(database, name) {
		return tables, false
	}
	if systemOf(here) != systemOf(there) {
		return tables, false
	}
	// Two addresses can lead to one server. A login with an unresolved password could lock the account.
	return tables, here.Host == there.Host || e.DB.SQL == nil || len(problems) > 0 || e.mayBe(ctx, tables.Database)
}

// systemOf returns the same text for all schemes of one kind of server.
func systemOf(u *url.URL) string {
	for _, e := range connectors.Endpoints() {
		if _, ok := e.Scheme(u.Scheme); ok {
			return cmp.Or(e.System, e.Class)
		}
	}
	return u.Scheme
}

// mayBe returns false only if both servers identify themselves, and differ.
func (e *end) mayBe(ctx context.Context, at connectors.Database) bool {
	ctx, cancel := context.WithTimeout(ctx, identifyWithin)
	defer cancel()
	other := &pairing.End{Task: e.Task, Tables: &connectors.Tables{Database: at}}
	if other.Connect(ctx) != nil {
		return true
	}
	defer other.Close()
	query := "SELECT CONCAT_WS(':', @@hostname, @@port, @@datadir)"
	if e.DB.Postgres {
		query = "SELECT system_identifier::text FROM pg_control_system()"
	}
	var here, there string
	return e.DB.SQL.QueryRowContext(ctx, query).Scan(&here) != nil ||
		other.DB.SQL.QueryRowContext(ctx, query).Scan(&there) != nil || here == there
}

// otherOwner explains which other records may have written rows of a copy. It returns "" if none have.
func (w *wiring) otherOwner(writers []writer, p *tablePair) string {
	arrives := false
	for _, x := range writers {
		topics := x.Topics
		if !x.foreign {
			topics = w.inputs(x.Connector)
		}
		for _, topic := range topics {
			for _, o := range w.origins(topic) {
				if o.table == p.Table.Table {
					arrives = arrives || x.Name == w.dst.Name
				} else if w.mayLead(x, topic, o, p) {
					return fmt.Sprintf("connector %s may also write rows of %s to this table", x.Name, o)
				}
			}
		}
	}
	if !arrives {
		return fmt.Sprintf("no known topic takes this table's rows to connector %s", w.dst.Name)
	}
	return ""
}

// mayLead reports whether a sink may write records of an origin, which it reads from a topic, to a copy.
func (w *wiring) mayLead(x writer, topic string, o origin, p *tablePair) bool {
	if x.tables == nil || x.reroutes() {
		return true
	}
	leads := func(t *record.Table, topic string) bool { return targets(x.tables, t, topic, p.Copy) }
	// A function or a transform has renamed the compared table, so it may rename others too.
	if p.renamed && (o.via != "" || o.source == w.src.Name && w.src.reroutes()) {
		return true
	}
	from := *cmp.Or(o.table, p.Table.Table) // an unknown table may have the compared table's name
	if x.foreign && strings.EqualFold(from.Name, p.Copy.Table) {
		return true
	}
	other := from
	other.Catalog = p.Table.Table.Catalog
	return leads(&from, topic) || leads(&other, topic) || leads(tableIn(topic), topic) ||
		o.table == nil && leads(&record.Table{Database: p.Copy.Schema, Name: p.Copy.Table}, topic)
}

// targets reports whether a sink writes a table's records from a topic to a place. It ignores case,
// as some servers do.
func targets(sink *connectors.Tables, t *record.Table, topic string, to verify.Place) bool {
	schema, table := sink.Target(t, topic)
	return strings.EqualFold(table, to.Table) && (schema == "" || to.Schema == "" || strings.EqualFold(schema, to.Schema))
}
