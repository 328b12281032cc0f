// Package tables is what all sinks into tables share: which records say something on rows, how a target's table is called, what may be done to
// it, and what a source's types become (types.go).
package tables

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Reader finds the changes of rows among the records of a sink.
type Reader struct {
	// Sink is its class, for errors.
	Sink   string
	events map[string]bool // topics that have change events, not plain rows

	skipsTruncations bool
}

// Read returns the change that a record tells of; nil where it says nothing on rows. Of a tombstone behind plain rows the key is in Table.MessageKey.
func (r *Reader) Read(rec *record.Record) (*record.ChangeEvent, error) {
	if rec.Value == nil {
		return nil, nil // a tombstone: its delete came before it
	}
	c, ok := rec.Value.(*record.ChangeEvent)
	if !ok {
		return nil, fmt.Errorf("the %s sink needs change events or rows, but this record's value is a %T without table and columns", r.Sink, rec.Value)
	}
	switch c.Op {
	case record.OpDDL, record.OpStatement:
		return nil, nil // columns are followed by the rows themselves; what a statement drops or renames stays
	case record.OpRead, record.OpCreate, record.OpUpdate, record.OpDelete, record.OpTruncate:
	default:
		return nil, fmt.Errorf("unknown operation %v", c.Op)
	}
	switch {
	case c.Op == record.OpTruncate && r.skipsTruncations:
		return nil, nil
	case c.Table.Database != "":
		if r.events == nil {
			r.events = map[string]bool{}
		}
		r.events[rec.Topic] = true
	case c.Op == record.OpDelete && !c.Table.HasKey() && r.events[rec.Topic]:
		return nil, nil // a tombstone behind the delete that it repeats
	}
	return c, nil
}

// Namer fills a format of tables' names in: ${table}, ${database} and ${topic} are the record's, and ${catalog} is the database also where ${database} is a schema.
type Namer struct {
	Format string
	// Routes replace Format for the topics that they match.
	Routes Routes
	// Part writes the name of a table or database where it becomes a part of another name; nil: as it is.
	Part func(name string) string
	// The last answer, and what it was for.
	table       *record.Table
	topic, name string
}

// Name is the target's table.
func (n *Namer) Name(src *record.Table, topic string) string {
	if n.table != src || n.topic != topic {
		n.table, n.topic = src, topic
		part := n.Part
		if part == nil {
			part = func(name string) string { return name }
		}
		format, groups := n.Routes.choose(topic, n.Format, part)
		n.name = Expand(format, append(groups,
			"${table}", part(src.Name), "${database}", part(src.Database),
			"${catalog}", part(cmp.Or(src.Catalog, src.Database)), "${topic}", topic,
		)...)
	}
	return n.name
}

// Policy is what may be done to the target's tables.
type Policy struct {
	Create, Evolve bool
	// LeaveOut: what the target can't have is left out; otherwise it fails the record.
	LeaveOut bool
}

// Evolution is the key of a policy.
const Evolution = "schema.evolution"

// WithEvolutionAdvice completes an error that asks the user to change the target's schema. Only single
// connectors get the advice to set evolve. In a reverse pipeline, it would alter the application's original tables.
func WithEvolutionAdvice(err error) error {
	return configdef.WithAdvice(err, configdef.Advice{
		Connector: ", or set " + Evolution + "=evolve",
		Pipeline:  ", because this target's " + Evolution + " does not let the pipeline do so",
	})
}

// EvolutionKey declares it; more is what a sink has to add.
func EvolutionKey(more string) configdef.Key {
	return configdef.Key{
		Name: Evolution, Type: configdef.String, NoDefault: true, OneOf: []string{"exception", "evolve", "lenient", "ignore", "none", "basic"}, Importance: configdef.Medium, Group: "Schema",
		Doc: "What happens when the target lacks a table or a column of the source, or has a narrower type. exception: a missing table or column is an error of the table, and a value that does not fit fails its record. evolve: the sink creates tables, adds columns and widens types; if it cannot, that is an error of the table. lenient: like evolve, but the sink leaves out a column that it cannot add. ignore: the sink changes nothing, and leaves out columns that the target lacks. The sink logs each left-out column once, and counts its values in the status (values.left.out). No value of this key drops, renames or narrows anything. none and basic are Debezium's words for exception and evolve." + more,
	}
}

// PolicyOf is the policy that a word of schema.evolution stands for; false: it is not set.
func PolicyOf(word string) (Policy, bool) {
	switch word {
	case "exception", "none":
		return Policy{}, true
	case "evolve", "basic":
		return Policy{Create: true, Evolve: true}, true
	case "lenient":
		return Policy{Create: true, Evolve: true, LeaveOut: true}, true
	case "ignore":
		return Policy{LeaveOut: true}, true
	}
	return Policy{}, false
}

// Left says which columns' values do not reach the target, or not all of them, once for each.
type Left struct {
	Logger *slog.Logger
	said   map[string]bool
}

// maxSaid bounds the columns that are remembered (I8); further ones are said each time.
const maxSaid = 1000

// Out says that a column is left out.
func (l *Left) Out(table, column, why string) {
	id := table + "." + column
	if l.said[id] {
		return
	}
	if l.said == nil {
		l.said = map[string]bool{}
	}
	if len(l.said) < maxSaid {
		l.said[id] = true
	}
	l.Logger.Warn("the sink leaves out values that the target cannot store (schema.evolution)", "table", table, "column", column, "reason", why)
}
