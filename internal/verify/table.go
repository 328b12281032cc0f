package verify

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/lockstep"
)

// Place is a table in a database.
type Place struct {
	// DB is a pool whose sessions are in UTC, read text as UTF-8 and send statements without preparing them.
	DB *sql.DB
	// QueryAll lets Glance read DB. Optional.
	QueryAll contract.QueryAllFunc
	// Postgres: it speaks PostgreSQL's SQL, otherwise MySQL's.
	Postgres bool
	// Reader is set instead of DB for a copy in another kind of database.
	Reader contract.Reader
	// Scan is set instead of DB for a table that can only be read as a whole.
	Scan ScanFunc
	// Lookup returns a Scan of the rows with some keys. Optional.
	Lookup func(contract.Keys) ScanFunc
	// Derived, if set, replaces the table's rows by the results of steps.
	Derived *Derived
	// Schemaless means that a column which Scan does not list is NULL in all rows.
	Schemaless bool
	// Limits are those of contract.CopyLayout.
	Limits connectors.Limits
	// Filters select the rows of a copy that belong to the source table's present state.
	Filters []contract.Filter
	// Expiry reads the rules by which a copy removes rows, as contract.ExpiryReader does. Optional.
	Expiry func(ctx context.Context, known []string) (*contract.Expiry, error)
	// Schema is the table's schema, on MySQL its database; empty: the connection's own.
	Schema, Table string
	// Server says where that is, for people.
	Server string

	// glance answers the queries to DB. It is nil outside Glance.
	glance *answers
}

func (p Place) String() string {
	if p.Schema == "" {
		return p.Server + " " + p.Table
	}
	return p.Server + " " + p.Schema + "." + p.Table
}

// quote quotes a name.
func (p Place) quote(name string) string {
	if p.Postgres {
		return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return "`" + strings.ReplaceAll(name, "`", "``") + "`"
}

// Quoted returns the name of the table for a statement.
func (p Place) Quoted() string {
	if p.Schema == "" {
		return p.quote(p.Table)
	}
	return p.quote(p.Schema) + "." + p.quote(p.Table)
}

// IsEmpty reports whether SQL finds no row in the table. It is false after an error.
func (p Place) IsEmpty(ctx context.Context) bool {
	empty, s := p.Scan == nil, side{Place: p}
	return empty && s.query(ctx, "SELECT 1 FROM "+p.Quoted()+" LIMIT 1", func([]sql.RawBytes) { empty = false }) == nil &&
		empty
}

// column is a column as its database declares it.
type column struct {
	record.Column
	pg        bool
	collation string
	place     int // in the primary key, from 1; 0: not in it
	quoted    string
	// neutral marks a column of a Reader or a scanner. The other fields are as in contract.Column.
	neutral, opaque bool
	in              func(contract.Form) contract.Expression
	sql             contract.Expression
	// ofPlainTable marks a column of a PostgreSQL table with rows of its own, unlike a partitioned one.
	ofPlainTable bool
	// derived marks a column of Place.Derived.
	derived bool
	// fixedLength is the number of characters in each value of an expression, or 0.
	fixedLength int
	// hasInexactDoubles and cutsSeconds describe a copy's server, as the fields of connectors.Limits do.
	hasInexactDoubles, cutsSeconds bool
	// schemaless marks a column of a copy with Place.Schemaless.
	schemaless bool
	// limits are those of contract.Column, or of a scanned Place.
	limits connectors.Limits
}

// LIMIT keeps the subquery apart. In a join, MariaDB would open every table of the server.
const mysqlColumns = `SELECT c.column_name, c.column_type, COALESCE(c.collation_name,''), COALESCE(s.seq_in_index,0), 0
FROM information_schema.columns c LEFT JOIN (SELECT column_name, seq_in_index FROM information_schema.statistics
  WHERE table_schema=COALESCE(NULLIF(?,''),DATABASE()) AND table_name=? AND index_name='PRIMARY' LIMIT 64) s
  ON s.column_name=c.column_name
WHERE c.table_schema=COALESCE(NULLIF(?,''),DATABASE()) AND c.table_name=? ORDER BY c.ordinal_position`

// An enum or a composite type gets its schema, so that it is not taken for an extension's type.
const pgColumns = `SELECT a.attname,
  CASE WHEN t.typtype IN ('e','c') THEN t.typnamespace::regnamespace||'.'||quote_ident(t.typname)
    WHEN t.typtype='d' THEN (WITH RECURSIVE base(id, mod, depth) AS (SELECT t.typbasetype, t.typtypmod, 0 UNION ALL
      SELECT d.typbasetype, d.typtypmod, depth+1 FROM base JOIN pg_type d ON d.oid=id AND d.typtype='d')
      SELECT format_type(id, mod) FROM base ORDER BY depth DESC LIMIT 1)
    ELSE format_type(a.atttypid, a.atttypmod) END,
  coalesce(c.collname::text,''), coalesce(array_position(i.indkey::int2[], a.attnum)+1, 0),
  (SELECT relkind='r' FROM pg_class WHERE oid=a.attrelid)
FROM pg_attribute a JOIN pg_type t ON t.oid=a.atttypid LEFT JOIN pg_collation c ON c.oid=a.attcollation
  LEFT JOIN pg_index i ON i.indrelid=a.attrelid AND i.indisprimary
WHERE a.attrelid=to_regclass($1) AND a.attnum>0 AND NOT a.attisdropped ORDER BY a.attnum`

// columns reads what the table is made of.
func (p Place) columns(ctx context.Context) ([]*column, error) {
	if p.Derived != nil {
		return p.describeDerived(ctx)
	}
	if p.Scan != nil {
		return p.describeScanned(ctx)
	}
	columns, err := p.queryColumns(ctx, p.DB)
	hasKey := slices.ContainsFunc(columns, func(c *column) bool { return c.place > 0 })
	if p.Postgres || hasKey || err != nil {
		return columns, err
	}
	if p.glance != nil {
		return nil, errNoGlance
	}
	// MariaDB reads columns and key at different moments, so a renamed column can lose its key. A
	// transaction that has read the table keeps ALTER TABLE out.
	tx, err := p.DB.BeginTx(ctx, nil)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Server, err)
	}
	defer tx.Rollback() //nolint:errcheck // it has only read
	// Without the lock the answer is as good as the first one. The read of the rows reports the
	// cause.
	_, _ = tx.ExecContext(ctx, "SELECT 1 FROM "+p.Quoted()+" LIMIT 0")
	return p.queryColumns(ctx, tx)
}

// querier is a pool or a transaction.
type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func (p Place) queryColumns(ctx context.Context, db querier) ([]*column, error) {
	q := contract.Query{Text: mysqlColumns, Args: []string{p.Schema, p.Table, p.Schema, p.Table}}
	if p.Postgres {
		q = contract.Query{Text: pgColumns, Args: []string{p.Quoted()}}
	}
	var out []*column
	err := p.querySQL(ctx, db, q, func(v []sql.RawBytes) {
		name, decl := string(v[0]), string(v[1])
		c := &column{Column: record.ParseMySQLType(decl), pg: p.Postgres, collation: string(v[2]), quoted: p.quote(name)}
		if p.Postgres {
			c.Column = record.ParsePostgresType(decl)
		}
		c.Name = name
		c.place, _ = strconv.Atoi(string(v[3])) // the query selects a number and a boolean
		c.ofPlainTable, _ = strconv.ParseBool(string(v[4]))
		out = append(out, c)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.Server, err)
	}
	if len(out) == 0 {
		return nil, p.missing()
	}
	return out, nil
}

func (p Place) missing() error {
	return &TableError{
		Absent: true, Cause: fmt.Sprintf("table %s does not exist, or the user has no access to it", p),
		Advice: "A sink creates the copy of an empty table only if the source has " + connectors.TableEventsKey + "=true",
	}
}

// describeCopy reads the copy's columns. Only a Reader also describes the table.
func (c *Comparison) describeCopy(ctx context.Context) ([]*column, *contract.Table, error) {
	p := c.o.Copy
	if p.Reader != nil {
		return p.describeByReader(ctx)
	}
	columns, err := p.columns(ctx)
	if p.Postgres && errors.As(err, new(*TableError)) { // the sql sink also uses tables made without quotes
		p.Schema, p.Table = strings.ToLower(p.Schema), strings.ToLower(p.Table)
		lower, errLower := p.columns(ctx)
		switch {
		case errLower == nil:
			c.o.Copy, c.report.Copy = p, p.String()
			return lower, nil, nil
		case !errors.As(errLower, new(*TableError)): // the copy may exist
			return nil, nil, errLower
		}
	}
	return columns, nil, err
}

// find returns the column of that name, else one that differs only in case, as the sql sink does.
func find(columns []*column, name string) *column {
	var like *column
	for _, c := range columns {
		switch {
		case c.Name == name:
			return c
		case strings.EqualFold(c.Name, name):
			like = c
		}
	}
	return like
}

// TableError says why a table cannot be compared. Other tables of the same databases can.
type TableError struct {
	// Absent is set if the source table or the copy does not exist.
	Absent bool
	// Advice is a sentence that follows Cause. It may be empty.
	Cause, Advice string
}

func (e *TableError) Error() string {
	if e.Advice == "" {
		return e.Cause
	}
	return e.Cause + ". " + e.Advice
}

// keyOf returns the names of the primary key's columns, in its order.
func keyOf(columns []*column) []string {
	var key []*column
	for _, c := range columns {
		if c.place > 0 {
			key = append(key, c)
		}
	}
	slices.SortFunc(key, func(a, b *column) int { return a.place - b.place })
	names := make([]string, len(key))
	for i, c := range key {
		names[i] = c.Name
	}
	return names
}

// side is one of the two tables, with what is read of it.
type side struct {
	Place
	// described is set if a Reader reads the table.
	described *contract.Table
	// filtered has the conditions of Place.Filters.
	filtered string
	// format is set for the source.
	format Format

	columns []*column // those that are compared, the key's first
	pairs   []pair
	keys    int // how many of them are the key's
	at      int // 0: the source, 1: the copy
	// only is set for a table that is read without its heirs.
	only bool
	// lastRead is the number of the source's rows that the last read of Derived has needed.
	lastRead int
	// expiry is set for the source if rows of the copy expire.
	expiry *expiry
	// share is Options.Share for the source, and nil for the copy.
	share *lockstep.Member
}

// match finds the columns that both have, the key's first, and names the others.
func (c *Comparison) match(ctx context.Context) error {
	var all [2][]*column
	var described *contract.Table
	var err error
	if all[0], err = c.o.Source.columns(ctx); err != nil {
		return err
	}
	if all[1], described, err = c.describeCopy(ctx); err != nil {
		return err
	}
	c.types = [2]map[string]string{typesByName(all[0]), typesByName(all[1])}
	all[1] = c.o.Copy.withAbsent(all)
	c.sums = c.sums && described == nil // a Reader's SQL cannot write all values in the source's form
	if described != nil && described.Replicated && c.o.Marks <= 1 {
		c.o.Mark = nil // the sink's progress says nothing about the replica that answers
	}
	for _, a := range all[0] {
		if c.o.CopyColumn == nil || c.o.CopyColumn(a.Name) == a.Name {
			continue
		}
		if b := find(all[1], c.o.CopyColumn(a.Name)); b != nil {
			b.Name = a.Name
		}
	}
	filtered, err := c.o.Copy.filterSQL(all[1])
	if err != nil {
		return err
	}
	if err := c.readServerTraits(ctx, all); err != nil {
		return err
	}
	key, err := c.chooseKey(all)
	if err != nil {
		return err
	}
	c.sides = [2]*side{
		{Place: c.o.Source, format: c.o.Format, keys: len(key), share: c.o.Share},
		{Place: c.o.Copy, described: described, filtered: filtered, keys: len(key), at: 1},
	}
	for at, s := range c.sides {
		s.only = c.o.OwnRows && slices.ContainsFunc(all[at], func(x *column) bool { return x.ofPlainTable })
	}
	for _, name := range key {
		a, b := find(all[0], name), find(all[1], name)
		if a == nil || b == nil {
			return &TableError{Cause: fmt.Sprintf("key column %s does not exist in both tables", name)}
		}
		p := c.o.Format.inKey(a, c.pair(a, b))
		if !p.kind.keys() {
			return &TableError{Cause: fmt.Sprintf("column %s cannot be used as the key: it is %s at the source and %s in "+
				"the copy; name other columns with --key-columns", name, a.Type, b.Type)}
		}
		if p.nullDates && b.pg {
			p.nullDates, p.fold[0] = false, foldZeroDate
		}
		c.add(a, b, p)
	}
	isKey := func(name string) bool {
		return slices.ContainsFunc(key, func(k string) bool { return strings.EqualFold(k, name) })
	}
	for _, a := range all[0] {
		b := find(all[1], a.Name)
		switch {
		case isKey(a.Name):
		case c.o.Skip != nil && c.o.Skip(a.Name):
			c.report.NotCompared = append(c.report.NotCompared, a.Name)
		case b == nil && a.Untyped:
		case b == nil:
			if !c.o.Format.Untyped {
				c.report.Lacking = append(c.report.Lacking, a.Name)
			}
			c.report.addGap(a.Name, "the copy lacks column "+a.Name)
		case c.o.Format.changes(a):
			c.report.addGap(a.Name, "the source's format changes column "+a.Name)
		case !canCompare(a, b):
			c.report.addGap(a.Name, fmt.Sprintf("column %s cannot be compared as %s", a.Name, b.Type))
		default:
			c.add(a, b, c.pairValues(a, b))
		}
	}
	for _, b := range all[1] {
		if find(all[0], b.Name) == nil {
			c.report.NotCompared = append(c.report.NotCompared, b.Name)
		}
	}
	return c.readExpiry(ctx)
}

// pairValues is pair for columns outside the key, whose values a format or sink may replace.
func (c *Comparison) pairValues(a, b *column) pair {
	return c.o.Format.inValue(a, c.pair(a, b).withReplacements(a, b, c.o.Format))
}

// chooseKey returns the columns that tell rows apart. Without any, whole rows are compared.
func (c *Comparison) chooseKey(all [2][]*column) ([]string, error) {
	key, check := c.o.Key, c.o.CheckKey
	if len(key) == 0 && !c.o.Multiset {
		key, check = keyOf(all[0]), true
	}
	if c.o.Multiset && slices.ContainsFunc(key, func(name string) bool { return !c.selectsBy(all, name) }) {
		key = nil
	}
	there := slices.DeleteFunc(keyOf(all[1]), c.o.Copy.filtersBy)
	fits := slices.Equal(sorted(key), sorted(there)) || c.o.Copy.DB == nil && orderedBy(there, key)
	if len(key) == 0 || !check || fits {
		return key, nil
	}
	return nil, &TableError{Cause: fmt.Sprintf("the primary key of %s is (%s), but that of %s is (%s): name the columns "+
		"to compare by with --key-columns, and check that both tables have an index on them",
		c.o.Source, strings.Join(key, ", "), c.o.Copy, strings.Join(there, ", "))}
}

// selectsBy reports whether conditions on both sides can select rows by a column.
func (c *Comparison) selectsBy(all [2][]*column, name string) bool {
	a, b := find(all[0], name), find(all[1], name)
	if a == nil || b == nil || c.o.Skip != nil && c.o.Skip(name) {
		return false
	}
	if c.o.Format.changes(a) && !a.is(record.FamilyBigInt) { // an integer changes only from 2^63 on
		return false
	}
	hasFraction := a.is(record.FamilyNumeric) || a.Scale > 0 && (a.is(decimal...) || a.is(moments...))
	if hasFraction && !b.neutral && b.is(texts...) { // the text may end in any number of zeros
		return false
	}
	return c.pair(a, new(*b)).kind.keys() // pair may change the copy's column
}

func sorted(names []string) []string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = strings.ToLower(n)
	}
	slices.Sort(out)
	return out
}

func (c *Comparison) add(a, b *column, p pair) {
	for i, col := range []*column{a, b} {
		c.sides[i].columns = append(c.sides[i].columns, col)
		c.sides[i].pairs = append(c.sides[i].pairs, p)
	}
}
