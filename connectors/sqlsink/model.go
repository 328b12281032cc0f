package sqlsink

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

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

// loading is what the sink remembers of LOAD DATA into a table.
type loading struct {
	// insert and replace say when to try again after the table or its rows did not suit.
	insert, replace guess
	rows            int    // of the next statement
	reported        string // the last reason for INSERT in the log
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

func (f *field) inKey(s *shape) bool {
	return slices.ContainsFunc(s.keys, func(k field) bool { return k.at == f.at })
}

// column returns the column with a name, in another case if need be. It returns nil if there is none.
func (tgt *target) column(name string) *column {
	at := slices.Index(tgt.names, name)
	if at < 0 {
		at = slices.IndexFunc(tgt.names, func(o string) bool { return strings.EqualFold(o, name) })
	}
	if at < 0 {
		return nil
	}
	return &tgt.read[at]
}

// spelling returns a column's name as the table has it.
func (tgt *target) spelling(name string) string {
	if c := tgt.column(name); c != nil {
		return c.name
	}
	return name
}

// keySpelling returns the table's names for the key columns of src.
func (tgt *target) keySpelling(src *record.Table) (names []string) {
	for _, at := range src.Key {
		names = append(names, tgt.spelling(src.Columns[at].Name))
	}
	return names
}

// hasKeyOf reports whether the primary key consists of the key columns of src.
func (tgt *target) hasKeyOf(src *record.Table) bool {
	return len(tgt.key) == len(src.Key) && !slices.ContainsFunc(src.Key, func(at int) bool {
		c := tgt.column(src.Columns[at].Name)
		return c == nil || !c.key
	})
}

func notNull(c *column) bool { return strings.Contains(c.attributes, " NOT NULL") }

func textual(c *column) bool {
	switch c.typ.Base {
	case "text", "character varying", "character", "citext":
		return true
	}
	return false
}

// withEmptyMember adds "" to the members of an ENUM.
func withEmptyMember(typ string) string { return strings.TrimSuffix(typ, ")") + ",'')" }

// names lists fields' columns, each in the form given.
func names(quote func(string) string, fields []field, between, form string) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = fmt.Sprintf(form, quote(f.to.name))
	}
	return strings.Join(parts, between)
}

func columnsOf(fields []field) (names []string) {
	for _, f := range fields {
		names = append(names, f.to.name)
	}
	return names
}

// columnList quotes the names of columns, and joins them.
func columnList(d nameRules, names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = d.column(name)
	}
	return strings.Join(quoted, ",")
}

// shortHash returns 16 hexadecimal digits. Names of tables and stored states depend on its form.
func shortHash(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return hex.EncodeToString(sum[:8])
}
