package sqldb

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Column is a column of a target table.
type Column struct {
	Name string // as the table has it
	Text string // its type as the server prints it
	// Cast is PostgreSQL's type without its length. It is empty for a domain, which may hide one.
	Cast string
	Type tables.Type
	Kind string // of the ladder
	// Times is the kind of times that it holds.
	Times uint8
	// Precision says which values the server would round. BytesMax is the size of a text or blob type.
	Precision tables.Precision
	BytesMax  int
	// Limits describes the values that the type holds.
	Limits connectors.Limits
	Key    bool
	// Required is true if an insert must have a value for the column.
	Required bool
	// Loose is true if the primary key is deferrable or not valid yet, so that upserts cannot use it.
	Loose bool
	// Special is true if the column has an attribute, such as a comment, that a change of its type loses.
	Special bool
	// Attributes are the collation, NOT NULL and the default, which such a change repeats in MySQL.
	Attributes string
	// Generated is true if the server computes the values. Always is GENERATED ALWAYS AS IDENTITY.
	Generated, Always bool
	// Astray is true if the table has a second unique index, or one on a prefix. An upsert of MySQL
	// may then find a row with another key.
	Astray bool
	// ExactKey is true if an upsert of MySQL must refuse a row whose key only the collation makes equal.
	ExactKey bool
	// Collation is set for PostgreSQL's collations except the default, in the form of record.Column.
	Collation string
	// IsJSON is true for MariaDB's json, whose Text is longtext.
	IsJSON bool
	// Staged is true if PostgreSQL refuses to COPY into the table: a view, or one with row-level security.
	Staged bool
	// UserType is true for PostgreSQL's enums, domains, composite types and own ranges, and their arrays.
	UserType bool
	// Stays is true if the sink could not widen the column, and checks each value instead.
	Stays bool
}

// Same compares the catalog's descriptions.
func (c Column) Same(o Column) bool {
	return c.Name == o.Name && c.Text == o.Text && c.Key == o.Key && c.Loose == o.Loose && c.Special == o.Special &&
		c.Generated == o.Generated &&
		c.Always == o.Always &&
		c.Astray == o.Astray &&
		c.Staged == o.Staged && c.IsJSON == o.IsJSON &&
		c.UserType == o.UserType && c.Collation == o.Collation &&
		c.Attributes == o.Attributes
}

// Table is a table that is written to.
type Table struct {
	Name    string
	Columns []Column                 // as the server told them
	Names   []string                 // of Columns
	Key     []string                 // lower-case names of the primary key's columns, sorted
	Shapes  map[*record.Table]*Shape // of the source, that were found to fit
	Parts   map[Part]*Shape          // for rows that lack columns
	Guesses
	Rows int       // changes in the last batch: room for the next
	Seen time.Time // when the columns were read
	// Ties is why its changes must be written in order; empty: they need not. TiesSeen is when that was read.
	Ties     string
	TiesSeen time.Time
	// Tombstone is the last shape of a tombstone's key that was found to be the table's key.
	Tombstone *Owned
}

// Guesses record which of the faster write methods have worked for a table.
type Guesses struct {
	Fresh, Binary, Apart Guess
	Loading              Loading
}

// Waits is how long they are not tried, together.
func (g *Guesses) Waits() int {
	return g.Fresh.Wait + g.Binary.Wait + g.Apart.Wait + g.Loading.Insert.Wait + g.Loading.Replace.Wait
}

// Guess says whether to try a faster way, such as taking rows for new ones. Each time that this was wrong it waits
// twice as long: a try in vain costs time, and leaves dead rows behind.
type Guess struct{ Wait, Step int }

// Likely reports whether to try a plain insert for a list of changes.
func (g *Guess) Likely(list []Change) bool { return AllFresh(list) && g.Due() }

// AllFresh reports whether the source has just inserted all rows of a list.
func AllFresh(list []Change) bool {
	return !slices.ContainsFunc(list, func(c Change) bool { return !c.Fresh })
}

// Due reports whether the wait is over, and shortens it otherwise.
func (g *Guess) Due() bool {
	if g.Wait > 0 {
		g.Wait--
		return false
	}
	return true
}

// Wrong notes a failed try.
func (g *Guess) Wrong() {
	g.Step = min(max(1, 2*g.Step), 256)
	g.Wait = g.Step
}

// Loading records how LOAD DATA has worked for a table.
type Loading struct {
	// Insert and Replace say when to try again after the table or its rows did not suit.
	Insert, Replace Guess
	Rows            int    // of the next statement
	Reported        string // the last reason for INSERT in the log
}

// Owned is a key's shape, and that of the table's key made of it.
type Owned struct{ Of, Table *record.Table }

// Shape is a source's table as it fits a target: which values go where.
type Shape struct {
	src *record.Table
	// Fields are the written columns. Keys are those of the primary key among them.
	Fields, Keys []Field
	// Checked are the fields whose columns could change a value without an error.
	Checked []Field
	// places names the columns of both: shapes that have the same can be written together.
	places string
	// Watched caches the fields whose values may need a replacement, and Statement a prepared statement.
	Watched   []Field
	Statement string
}

// NewShape makes a shape.
func NewShape(src *record.Table, fields, keys []Field) *Shape {
	s := &Shape{src: src, Fields: fields, Keys: keys}
	for _, list := range [][]Field{fields, keys} {
		for _, f := range list {
			s.places += f.To.Name + "\x00"
		}
		s.places += "\x00"
	}
	return s
}

// Field is a value's way from a row into a column.
type Field struct {
	At   int // in the row
	From *record.Column
	To   *Column
}

// Part names the fields of a shape that a row has: one letter each. Deletes have the keys of a source's table.
type Part struct {
	of      *Shape
	deletes *record.Table
	present string
}

// MaxShapes bounds the shapes that are remembered of each table (I8).
const MaxShapes = 100

// KeysOf finds the columns of the source's key.
func (tgt *Table) KeysOf(src *record.Table) ([]Field, error) {
	var keys []Field
	places := tables.Match(src, tgt.Names)
	for _, at := range src.Key {
		c := &src.Columns[at]
		if places[at] < 0 {
			return nil, tables.Errorf(tgt.Name, "table %s lacks column %q of the source's primary key; its own key is "+
				"(%s). If the source has renamed the column, rename it here, too; else add it to the key, or write to "+
				"another table (%s)", tgt.Name, c.Name, strings.Join(tgt.Key, ", "), configdef.Ref("table.name.format"))
		}
		keys = append(keys, Field{At: at, From: c, To: &tgt.Columns[places[at]]})
	}
	// A tombstone may have the columns in another order than its row.
	slices.SortFunc(keys, func(a, b Field) int { return strings.Compare(a.To.Name, b.To.Name) })
	return keys, nil
}

// Piece returns the shape of a row that lacks columns.
func (tgt *Table) Piece(s *Shape, row record.Row) *Shape {
	present := make([]byte, len(s.Fields))
	for i, f := range s.Fields {
		present[i] = 'x'
		if row[f.At].Kind == record.KindAbsent {
			present[i] = '-'
		}
	}
	id := Part{of: s, present: string(present)}
	if p := tgt.Parts[id]; p != nil {
		return p
	}
	var fields []Field
	for i, f := range s.Fields {
		if present[i] == 'x' {
			fields = append(fields, f)
		}
	}
	p := NewShape(s.src, fields, s.Keys)
	if len(tgt.Parts) >= MaxShapes {
		clear(tgt.Parts)
	}
	tgt.Parts[id] = p
	return p
}

// Declared reports whether the rows come from a database's table. A plain row can lack a field by its own fault.
func (s *Shape) Declared() bool { return s.src.Database != "" }

// Rest are the fields that are not in the key.
func (s *Shape) Rest() []Field {
	var out []Field
	for _, f := range s.Fields {
		if !slices.ContainsFunc(s.Keys, func(k Field) bool { return k.At == f.At }) {
			out = append(out, f)
		}
	}
	return out
}

// Deletes returns the shape of deletes of a source's table.
func (tgt *Table) Deletes(src *record.Table) (*Shape, error) {
	id := Part{deletes: src}
	if p := tgt.Parts[id]; p != nil {
		return p, nil
	}
	keys, err := tgt.KeysOf(src) // its other columns are of no interest
	if err != nil {
		return nil, err
	}
	if len(tgt.Parts) >= MaxShapes {
		clear(tgt.Parts)
	}
	p := NewShape(src, keys, keys)
	p.Checked = slices.DeleteFunc(slices.Clone(keys), func(f Field) bool { return !f.To.Precision.MayChange(f.From) })
	tgt.Parts[id] = p
	return p, nil
}

// Leaves counts the values of a row that have no place in the target.
func (s *Shape) Leaves(row record.Row) (n int64) {
	for i := range row {
		if row[i].Kind > record.KindNull && !slices.ContainsFunc(s.Fields, func(f Field) bool { return f.At == i }) {
			n++
		}
	}
	return n
}

// InKey reports whether the field belongs to a shape's key.
func (f *Field) InKey(s *Shape) bool {
	return slices.ContainsFunc(s.Keys, func(k Field) bool { return k.At == f.At })
}

// Column returns the column with a name, in another case if need be. It returns nil if there is none.
func (tgt *Table) Column(name string) *Column {
	at := slices.Index(tgt.Names, name)
	if at < 0 {
		at = slices.IndexFunc(tgt.Names, func(o string) bool { return strings.EqualFold(o, name) })
	}
	if at < 0 {
		return nil
	}
	return &tgt.Columns[at]
}

// Spelling returns a column's name as the table has it.
func (tgt *Table) Spelling(name string) string {
	if c := tgt.Column(name); c != nil {
		return c.Name
	}
	return name
}

// KeySpelling returns the table's names for the key columns of src.
func (tgt *Table) KeySpelling(src *record.Table) (names []string) {
	for _, at := range src.Key {
		names = append(names, tgt.Spelling(src.Columns[at].Name))
	}
	return names
}

// HasKeyOf reports whether the primary key consists of the key columns of src.
func (tgt *Table) HasKeyOf(src *record.Table) bool {
	return len(tgt.Key) == len(src.Key) && !slices.ContainsFunc(src.Key, func(at int) bool {
		c := tgt.Column(src.Columns[at].Name)
		return c == nil || !c.Key
	})
}

// NotNull reports whether a column refuses NULL.
func NotNull(c *Column) bool { return strings.Contains(c.Attributes, " NOT NULL") }

// Textual reports whether a column has one of PostgreSQL's text types.
func Textual(c *Column) bool {
	switch c.Type.Base {
	case "text", "character varying", "character", "citext":
		return true
	}
	return false
}

// WithEmptyMember adds "" to the members of an ENUM.
func WithEmptyMember(typ string) string { return strings.TrimSuffix(typ, ")") + ",'')" }

// Names lists fields' columns, each in the form given.
func Names(quote func(string) string, fields []Field, between, form string) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = fmt.Sprintf(form, quote(f.To.Name))
	}
	return strings.Join(parts, between)
}

// ColumnsOf returns the names of the fields' columns.
func ColumnsOf(fields []Field) (names []string) {
	for _, f := range fields {
		names = append(names, f.To.Name)
	}
	return names
}

// ColumnList quotes the names of columns, and joins them.
func ColumnList(d NameRules, names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = d.Column(name)
	}
	return strings.Join(quoted, ",")
}

// ShortHash returns 16 hexadecimal digits. Names of tables and stored states depend on its form.
func ShortHash(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return hex.EncodeToString(sum[:8])
}
