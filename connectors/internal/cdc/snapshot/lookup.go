package snapshot

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

const (
	// lookupTables is the number of tables that share the queries of one lookup.
	lookupTables = 200
	// lookupAge is how long a reader uses a lookup that was made for many tables.
	lookupAge = 10 * time.Second
)

// Preloader is a Conn that can read the catalog for many tables at once.
type Preloader[K Name] interface {
	// Preload lets the next call of Table for each of the tables do without its own queries.
	Preload(ctx context.Context, ids []K) error
}

// lookup is a table from the catalog, and the state of the stream before the catalog was read.
type lookup[K Name, T any] struct {
	*Table[T] // nil: it does not exist, or is not captured
	// err is a lasting error of this table.
	err            error
	id             K
	partial        bool
	epoch, version uint64
	owed           *owed
	time           time.Time
}

// catalogReader looks tables up, and tells whether a lookup is still true. Only current runs on the
// stream's goroutine.
type catalogReader[K Name, P Place[P], T any] struct {
	at        *Stored
	announcer *announcer[K]
	stream    *streamCalls[K, P]
	conns     *connPools[K, P, T]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
}

// lookUp reads tables from the catalog. partial is that of Conn.Table.
func (n *catalogReader[K, P, T]) lookUp(
	ctx context.Context, c Conn[K, P, T], ids []K, partial bool,
) ([]*lookup[K, T], error) {
	list := make([]*lookup[K, T], len(ids))
	if err := n.stream.Do(ctx, func() {
		for i, id := range ids {
			list[i] = &lookup[K, T]{id: id, partial: partial, epoch: n.inFlight.epoch(id), time: time.Now()}
			if n.announcer.isOn {
				list[i].version, list[i].owed = n.announcer.version(), n.at.Events.owed[id.String()]
			}
		}
	}); err != nil {
		return nil, err
	}
	return list, readCatalog(ctx, c, ids, partial, func(i int, t *Table[T], err error) {
		list[i].Table, list[i].err = t, err
	})
}

// readCatalog calls found for each table, also with a lasting error of that table.
func readCatalog[K Name, P, T any](
	ctx context.Context, c Conn[K, P, T], ids []K, partial bool, found func(i int, t *Table[T], err error),
) error {
	if p, ok := c.(Preloader[K]); ok && len(ids) > 1 {
		if err := p.Preload(ctx, ids); connectors.IsRetriable(err) { // otherwise Table finds the table at fault
			return err
		}
	}
	for i, id := range ids {
		t, err := c.Table(ctx, id, partial)
		if connectors.IsRetriable(err) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		found(i, t, err)
	}
	return nil
}

// current reports whether the stream has seen no change of a table since its lookup.
func (n *catalogReader[K, P, T]) current(l *lookup[K, T]) bool {
	if n.announcer.isOn && l.Table != nil {
		for _, e := range []*entry{n.announcer.told.byHandle[l.Handle], n.announcer.told.byName[l.id.String()]} {
			if e != nil && e.version > l.version {
				return false
			}
		}
	}
	return n.inFlight.epoch(l.id) == l.epoch
}

// lookAhead looks up the next tables of a snapshot together. After an error, each reader looks up its own table.
func (n *catalogReader[K, P, T]) lookAhead(ctx context.Context, ids []K) []*lookup[K, T] {
	const few = 8
	if len(ids) > few {
		if c, err := n.conns.dial(ctx); err == nil {
			defer c.Close()
			if list, err := n.lookUp(ctx, c, ids, n.announcer.isOn); err == nil {
				return list
			}
		}
	}
	return make([]*lookup[K, T], len(ids))
}

// lookUpOne returns the table that a reader is about to read. ahead is an earlier lookup, or nil.
func (n *catalogReader[K, P, T]) lookUpOne(
	ctx context.Context, c Conn[K, P, T], id K, ahead *lookup[K, T],
) (*lookup[K, T], error) {
	var partial, usable bool
	if err := n.stream.Do(ctx, func() {
		req := n.loads.request(id)
		partial = len(n.loads.of(id).After) > 0 || req != nil && req.Where != ""
		usable = ahead != nil && ahead.Table != nil && !partial && time.Since(ahead.time) < lookupAge && n.current(ahead)
	}); err != nil || usable {
		return ahead, err
	}
	list, err := n.lookUp(ctx, c, []K{id}, partial || n.announcer.isOn) // the lookup may become a description
	if err != nil {
		return nil, err
	}
	return list[0], list[0].err
}

// Survey describes tables as a task would. It needs no position in the log.
func Survey[K Name, P, T any](
	ctx context.Context, c Conn[K, P, T], o *cdc.Options, tables map[K]Listed,
) (*connectors.Survey, error) {
	out, cascades := &connectors.Survey{}, map[string][]Cascade{}
	for ids := range slices.Chunk(sortedNames(tables), lookupTables) {
		if err := readCatalog(ctx, c, ids, false, func(i int, t *Table[T], err error) {
			name := ids[i].String()
			var shape *record.Table
			if t != nil {
				shape, err = o.Extension.Table(t.Shape)
			}
			if err != nil {
				out.Findings = append(out.Findings, connectors.Finding{
					Code: connectors.CodeTableNotReadable, Action: connectors.ActionExclude,
					Table: name,
					Fix:   "remove the cause",
				}.WithMessage("Millrace cannot read table %s: %v", name, err))
			} else if t != nil {
				out.Notes, cascades[name] = append(out.Notes, t.notes(name, o)...), t.Cascades
				out.Tables = append(out.Tables, connectors.SurveyedTable{
					Table: shape, Definition: o.Extension.Definition(t.Shape, t.Definition), Topic: t.Topic,
					Rows: tables[ids[i]].Rows, Bytes: tables[ids[i]].Rows * t.RowBytes,
				})
			}
		}); err != nil {
			return nil, err
		}
	}
	out.Notes = slices.Concat(out.Notes, cascadeNotes(cascades), alteredNotes(slices.Sorted(maps.Keys(cascades)), o))
	return out, nil
}

// notes explains why a table is reloaded again and again.
func (t *Table[T]) notes(name string, o *cdc.Options) (out []connectors.Finding) {
	add := func(code connectors.Code, message, fix string) {
		out = append(out, connectors.Finding{Code: code, Table: name, Message: "Table " + name + " " + message, Fix: fix})
	}
	switch numbered := "has no key. Its copies get the key column " + cdc.RowColumn; {
	case !o.Extension.Numbered(t.Shape) || t.Polled:
	case o.KeepsNumbers:
		add(connectors.CodeNoKey, numbered+", and the source stores a digest of each row", "give a large table a primary key")
	default:
		add(connectors.CodeNoKey, numbered+", and updates and deletes reload the table", "give a large table a primary key")
	}
	if slices.ContainsFunc(t.Cascades, func(c Cascade) bool { return c.Written && Collates(t.Shape, &c.Key) }) {
		add(connectors.CodeTableReloaded, "has a foreign key of text. A cascade reloads it if that key has other "+
			"characters than ASCII, or is spelled differently in parent and child", cascadeFix)
	}
	return out
}

const cascadeFix = "for a large table, replace the cascade by statements of the application"

// cascadeNotes names the parent and child tables of each cascade that causes reloads.
func cascadeNotes(cascades map[string][]Cascade) (out []connectors.Finding) {
	reloaded := map[string]bool{}
	for count := -1; count < len(reloaded); {
		count = len(reloaded)
		for name, list := range cascades {
			if slices.ContainsFunc(list, func(c Cascade) bool { return c.reloads() || reloaded[c.Key.Parent] }) {
				reloaded[name] = true
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(reloaded)) {
		out = append(out, connectors.Finding{
			Code: connectors.CodeTableReloaded, Table: name, Fix: cascadeFix,
			Message: "Table " + name + " is reloaded after each foreign key cascade, because the log lacks these changes",
		})
	}
	return out
}
