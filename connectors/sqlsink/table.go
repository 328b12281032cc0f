package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// column is a column of a target table.
type column struct {
	name string // as the table has it
	text string // its type as the server prints it
	// cast is PostgreSQL's type without its length. It is empty for a domain, which may hide one.
	cast string
	typ  tables.Type
	kind string // of the ladder
	// times is the kind of times that it holds.
	times uint8
	// precision says which values the server would round. bytesMax is the size of MySQL's text and blob types.
	precision tables.Precision
	bytesMax  int
	key       bool
	// loose: the table's primary key is deferrable or not valid yet, as PostgreSQL's may be. Upserts can't rely on it.
	loose bool
	// special: it has more than a type, such as a comment, which a statement that changes its type would have to repeat.
	special bool
	// attributes are what such a statement does repeat, as MySQL has them: the collation, whether it may be NULL, and the
	// default.
	attributes string
	// generated: the server makes its values. always: it makes them for new rows, and refuses to change them: GENERATED
	// ALWAYS AS IDENTITY.
	generated, always bool
	// astray: the table has a further unique index, or one on the beginnings of values, by which MySQL may take another row for the one that is written.
	astray bool
	// staged: PostgreSQL refuses to COPY into the table, which is a view or has row-level security.
	staged bool
	// stays: it could not be widened, and need not be.
	stays bool
	// rounds: it could not be widened, and the status says that it rounds values.
	rounds bool
}

// same compares what the server says.
func (c column) same(o column) bool {
	return c.name == o.name && c.text == o.text && c.key == o.key && c.loose == o.loose && c.special == o.special &&
		c.generated == o.generated &&
		c.always == o.always &&
		c.astray == o.astray &&
		c.staged == o.staged &&
		c.attributes == o.attributes
}

// target is a table that is written to.
type target struct {
	name   string
	read   []column                 // as the server told them
	names  []string                 // of read
	key    []string                 // lower-case names of the primary key's columns, sorted
	shapes map[*record.Table]*shape // of the source, that were found to fit
	parts  map[part]*shape          // for rows that lack columns
	guesses
	rows int       // changes in the last batch: room for the next
	seen time.Time // when the columns were read
	// ties is why its changes must be written in order; empty: they need not. tiesSeen is when that was read.
	ties     string
	tiesSeen time.Time
	// tombstone is the last shape of a tombstone's key that was found to be the table's key.
	tombstone *owned
}

// guesses are what the sink has learnt of the faster ways into a table.
type guesses struct {
	fresh, binary, apart guess
	loading              loading
}

// waits is how long they are not tried, together.
func (g *guesses) waits() int {
	return g.fresh.wait + g.binary.wait + g.apart.wait + g.loading.insert.wait + g.loading.replace.wait
}

// guess says whether to try a faster way, such as taking rows for new ones. Each time that this was wrong it waits
// twice as long: a try in vain costs time, and leaves dead rows behind.
type guess struct{ wait, step int }

func (g *guess) likely(list []change) bool { return allFresh(list) && g.due() }

func allFresh(list []change) bool {
	return !slices.ContainsFunc(list, func(c change) bool { return !c.fresh })
}

// due reports whether the wait is over, and shortens it otherwise.
func (g *guess) due() bool {
	if g.wait > 0 {
		g.wait--
		return false
	}
	return true
}

func (g *guess) wrong() {
	g.step = min(max(1, 2*g.step), 256)
	g.wait = g.step
}

// owned is a key's shape, and that of the table's key made of it.
type owned struct{ of, table *record.Table }

// shape is a source's table as it fits a target: which values go where.
type shape struct {
	src *record.Table
	// fields are what is written; keys the fields of the primary key, which are among them.
	fields, keys []field
	// checked are the fields whose columns could change a value without an error.
	checked []field
	// places names the columns of both: shapes that have the same can be written together.
	places string
	// watched and statement cache the results of watches and pipelineSQL.
	watched   []field
	statement string
}

// newShape makes a shape.
func newShape(src *record.Table, fields, keys []field) *shape {
	s := &shape{src: src, fields: fields, keys: keys}
	for _, list := range [][]field{fields, keys} {
		for _, f := range list {
			s.places += f.to.name + "\x00"
		}
		s.places += "\x00"
	}
	return s
}

// field is a value's way from a row into a column.
type field struct {
	at   int // in the row
	from *record.Column
	to   *column
}

// part names the fields of a shape that a row has: one letter each. Deletes have the keys of a source's table.
type part struct {
	of      *shape
	deletes *record.Table
	present string
}

// maxShapes bounds the shapes that are remembered of each table (I8).
const maxShapes = 100

// target finds the table, or creates it.
func (t *task) target(ctx context.Context, name string, src *record.Table) (*target, error) {
	tgt := t.tables[name]
	if tgt != nil && time.Since(tgt.seen) < lookAge {
		return tgt, nil
	}
	if tgt == nil {
		tgt = &target{name: name}
	}
	if err := t.columns(ctx, tgt); err != nil {
		return nil, err
	}
	if len(tgt.read) == 0 {
		if !t.policy.Create {
			return nil, t.errNoTable(name)
		}
		if err := t.create(ctx, name, src); err != nil {
			return nil, err
		}
		t.tc.Logger.Info("created table", "table", name)
		if err := t.columns(ctx, tgt); err != nil {
			return nil, err
		}
	}
	t.tables[name] = tgt
	return tgt, nil
}

func (t *task) errNoTable(name string) error {
	return fmt.Errorf("table %s does not exist at %s: create it, or set schema.evolution=evolve", name, t.shown)
}

// create makes a table with the source's columns and key; where the server does not take it, one whose columns need
// less room.
func (t *task) create(ctx context.Context, name string, src *record.Table) error {
	q, err := t.createSQL(name, src, false)
	if err != nil {
		return err
	}
	err = t.defineInSchema(ctx, name, q)
	if err == nil || t.db.unfit(err) == "" {
		return t.failed("create table "+name, err)
	}
	if tight, terr := t.createSQL(name, src, true); terr == nil && tight != q {
		if terr = t.defineInSchema(ctx, name, tight); terr == nil || t.db.unfit(terr) == "" {
			return t.failed("create table "+name, terr)
		}
	}
	if hasNumber(err, 1118) { // many short texts exceed a page of InnoDB, too
		if q, terr := t.createSQL(name, withLongTexts(src), true); terr == nil && t.define(ctx, q) == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot create table %s: %s: %w", name, t.db.unfit(err), err)
}

// createSQL makes the statement for a table with the source's columns and key. tight: its texts need less room.
func (t *task) createSQL(name string, src *record.Table, tight bool) (string, error) {
	if err := t.dialect.checkColumns(src); err != nil {
		return "", err
	}
	texts := keyTexts(src)
	var columns, key []string
	for i := range src.Columns {
		c := &src.Columns[i]
		inKey := slices.Contains(src.Key, i)
		if c.Untyped && !inKey {
			continue // it is added with its first value
		}
		typ, err := t.dialect.typeOf(c, inKey)
		if err != nil {
			return "", err
		}
		if tight {
			typ = t.dialect.tight(typ, inKey, texts)
		}
		null := " NULL DEFAULT NULL"
		if inKey {
			null = " NOT NULL"
		}
		columns = append(columns, t.dialect.column(c.Name)+" "+typ+null)
	}
	for _, at := range src.Key {
		key = append(key, t.dialect.column(src.Columns[at].Name))
	}
	return t.dialect.createTable(name, columns, key), nil
}

// owns returns the shape of a tombstone's key as that of a table's key, nil where they differ or there is no such table.
func (t *task) owns(ctx context.Context, name string, src *record.Table) (*record.Table, error) {
	tgt := t.tables[name]
	if tgt == nil {
		tgt = &target{name: name}
		if err := t.columns(ctx, tgt); err != nil {
			return nil, err
		}
		if len(tgt.read) == 0 {
			return nil, nil // nothing was ever written
		}
		t.tables[name] = tgt
	}
	names := make([]string, len(src.Columns))
	for i := range src.Columns {
		names[i] = strings.ToLower(src.Columns[i].Name)
	}
	slices.Sort(names)
	if !slices.Equal(names, tgt.key) {
		return nil, nil
	}
	if tgt.tombstone == nil || tgt.tombstone.of != src {
		own := *src
		own.Key, own.MessageKey = src.MessageKey, nil
		tgt.tombstone = &owned{src, &own}
	}
	return tgt.tombstone.table, nil
}

// columns reads the table's columns anew. What is known of them stays when they are as they were.
func (t *task) columns(ctx context.Context, tgt *target) error {
	if err := t.dialect.checkTable(tgt.name); err != nil {
		return err
	}
	list, err := t.db.columns(ctx, tgt.name)
	if err != nil {
		return t.failure("read columns of "+tgt.name, err)
	}
	tgt.seen = time.Now()
	if tgt.shapes != nil && slices.EqualFunc(list, tgt.read, column.same) {
		return nil
	}
	if p := t.pending[tgt.name]; p != nil && len(p.changes) > 0 {
		t.stale = true
	}
	tgt.read, tgt.names, tgt.key = list, nil, nil
	tgt.shapes, tgt.parts = map[*record.Table]*shape{}, map[part]*shape{}
	for i := range list {
		c := &list[i]
		c.typ = tables.ParseType(c.text)
		c.kind, c.times = t.dialect.ladder()[c.typ.Base].kind, timesOf(c.typ.Base)
		c.precision, c.bytesMax = precisionOf(t.dialect, c), bytesMax(t.dialect, c)
		tgt.names = append(tgt.names, c.name)
		if c.key {
			tgt.key = append(tgt.key, strings.ToLower(c.name))
		}
	}
	slices.Sort(tgt.key)
	return nil
}

// checkKey makes sure that rows which are written by their key find the one that is there, and no other one.
func (t *task) checkKey(ctx context.Context, tgt *target, keys []field) error {
	if t.mode != doUpsert || len(keys) == 0 {
		return nil
	}
	columns, lower := make([]string, len(keys)), make([]string, len(keys))
	for i, f := range keys {
		columns[i], lower[i] = f.to.name, strings.ToLower(f.to.name)
	}
	if slices.Sort(lower); slices.Equal(lower, tgt.key) && !keys[0].to.loose {
		return nil
	}
	there, err := t.db.unique(ctx, tgt.name, columns)
	if err != nil {
		return t.failure("read indexes of "+tgt.name, err)
	}
	if !there {
		return fmt.Errorf("table %s has no primary key or unique index on the source's key (%s), which upserts need: create one that is neither partial nor deferrable, or use insert.mode=insert. "+
			"If the source has changed its primary key, change this table's key (%s) in the same way",
			tgt.name, strings.Join(columns, ", "), strings.Join(tgt.key, ", "))
	}
	return nil
}

// keysOf finds the columns of the source's key.
func (tgt *target) keysOf(src *record.Table) ([]field, error) {
	var keys []field
	places := tables.Match(src, tgt.names)
	for _, at := range src.Key {
		c := &src.Columns[at]
		if places[at] < 0 {
			return nil, tables.Errorf(tgt.name, "table %s lacks column %q of the source's primary key; its own key is (%s). "+
				"If the source has renamed the column, rename it here, too; "+
				"else add it to the key, or write to another table (table.name.format)", tgt.name, c.Name, strings.Join(tgt.key, ", "))
		}
		keys = append(keys, field{at: at, from: c, to: &tgt.read[places[at]]})
	}
	slices.SortFunc(keys, func(a, b field) int { return strings.Compare(a.to.name, b.to.name) }) // a tombstone may have them in another order than its row
	return keys, nil
}

// unchanged fails when somebody has changed one of the tables since its columns were read: then it may be for that that its rows were refused.
func (t *task) unchanged(ctx context.Context, refusing []*target) error {
	for _, tgt := range refusing {
		had := tgt.read
		if err := t.columns(ctx, tgt); err != nil {
			return err
		}
		if !slices.EqualFunc(had, tgt.read, column.same) {
			return connectors.Retriable(&serverError{
				outdated,
				fmt.Errorf("table %s has changed; the sink writes its rows again", tgt.name),
			})
		}
	}
	return nil
}

// piece returns the shape of a row that lacks columns.
func (tgt *target) piece(s *shape, row record.Row) *shape {
	present := make([]byte, len(s.fields))
	for i, f := range s.fields {
		present[i] = 'x'
		if row[f.at].Kind == record.KindAbsent {
			present[i] = '-'
		}
	}
	id := part{of: s, present: string(present)}
	if p := tgt.parts[id]; p != nil {
		return p
	}
	var fields []field
	for i, f := range s.fields {
		if present[i] == 'x' {
			fields = append(fields, f)
		}
	}
	p := newShape(s.src, fields, s.keys)
	if len(tgt.parts) >= maxShapes {
		clear(tgt.parts)
	}
	tgt.parts[id] = p
	return p
}

// declared reports whether the rows come from a database's table. A plain row can lack a field by its own fault.
func (s *shape) declared() bool { return s.src.Database != "" }

// rest are the fields that are not in the key.
func (s *shape) rest() []field {
	var out []field
	for _, f := range s.fields {
		if !slices.ContainsFunc(s.keys, func(k field) bool { return k.at == f.at }) {
			out = append(out, f)
		}
	}
	return out
}

// deletes returns the shape of deletes of a source's table.
func (tgt *target) deletes(src *record.Table) (*shape, error) {
	id := part{deletes: src}
	if p := tgt.parts[id]; p != nil {
		return p, nil
	}
	keys, err := tgt.keysOf(src) // its other columns are of no interest
	if err != nil {
		return nil, err
	}
	if len(tgt.parts) >= maxShapes {
		clear(tgt.parts)
	}
	p := newShape(src, keys, keys)
	p.checked = slices.DeleteFunc(slices.Clone(keys), func(f field) bool { return !f.to.precision.MayChange(f.from) })
	tgt.parts[id] = p
	return p, nil
}

// leaves counts the values of a row that have no place in the target.
func (s *shape) leaves(row record.Row) (n int64) {
	for i := range row {
		if row[i].Kind > record.KindNull && !slices.ContainsFunc(s.fields, func(f field) bool { return f.at == i }) {
			n++
		}
	}
	return n
}
