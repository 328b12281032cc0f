package mysqlcdc

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pingcap/tidb/pkg/parser/ast"
	pmysql "github.com/pingcap/tidb/pkg/parser/mysql"

	"github.com/millrace/millrace/connectors/record"
)

// tableChange is what a statement did to a table. table is nil when it is gone, or not known any more.
type tableChange struct {
	kind  string // CREATE, ALTER, DROP, TRUNCATE, EXCHANGE, INDEX, DROP DATABASE
	id    tableID
	old   tableID // its name before, where that is another
	table *catalogTable
	// unlogged says what has changed rows without row events; gains: rows have come.
	unlogged string
	gains    bool
	// losesPartition means that unlogged only removes the rows of partitions.
	losesPartition bool
	// reused are columns whose names others had before, and renamed those that have got a new one.
	reused, renamed []string
	// unfilled are other columns whose values in existing rows no event contains.
	unfilled []string
	// rewritten are columns whose values the server may have converted.
	rewritten []string
	// reordered means that the primary key may sort in another order now.
	reordered bool
	// before is the table whose place this one has taken by a RENAME; nil: there was none, or it is not known.
	before *catalogTable
	// names is the result of newNames.
	names map[string]string
	// swap means that the rename is part of an online schema change. noteStatement sets it.
	swap bool
	// rebuilt means that the table had the name of a working copy, but no tool has filled it.
	rebuilt bool
}

// uniqueKey is a unique index, by the names of its columns.
type uniqueKey struct {
	name    string
	columns []string
	hashed  bool // it was when the catalogue was read
	prefix  bool // it has the beginning of a column only
}

// history applies DDL statements to tables as it goes through the log, so that a table is known as it was then and not as it is now.
// It is pure but for lookup.
type history struct {
	flavor string
	lower  bool // names are stored in lower case
	// databases has their collations, which a CREATE TABLE without one takes over.
	databases map[string]string
	defaults  defaultCollations
	// serverCollation is the session's default for a new database.
	serverCollation string
	lookup          func(tableID) (*catalogTable, error)
	// known are the tables that need no lookup.
	known map[tableID]*catalogTable
}

// apply says what a statement does. An error means that it can't be told.
func (h *history) apply(st *statement) ([]tableChange, error) {
	nodes, err := st.parse()
	if err != nil {
		return nil, err
	}
	var out []tableChange
	for _, n := range nodes {
		changes, err := h.node(n, st.db)
		if err != nil {
			return nil, err
		}
		if alter, ok := n.(*ast.AlterTableStmt); ok && st.ignores && mayDropRows(alter.Specs) {
			changes[len(changes)-1].unlogged = "ALTER IGNORE TABLE"
		}
		out = append(out, changes...)
	}
	return out, nil
}

func (h *history) nameOf(t *ast.TableName, db string) tableID {
	if t.Schema.O != "" {
		db = t.Schema.O
	}
	return tableID{db, t.Name.O}.stored(h.lower)
}

func (h *history) node(n ast.StmtNode, db string) ([]tableChange, error) {
	switch n := n.(type) {
	case *ast.CreateTableStmt:
		if n.TemporaryKeyword != ast.TemporaryNone {
			return nil, nil
		}
		id := h.nameOf(n.Table, db)
		t, err := h.create(n, db, id)
		// MySQL logs IF NOT EXISTS also if the table exists. The known definition stays if it is certain, or if a table
		// map could not tell the two apart. Otherwise the next table map shows which one is right.
		sameFamily := func(a, b record.Column) bool { return a.Family == b.Family }
		if old := h.known[id]; n.IfNotExists && old != nil && !old.later && t != nil &&
			(old.sure && h.flavor != "mariadb" || slices.EqualFunc(old.columns, t.columns, sameFamily)) {
			return nil, nil
		}
		return []tableChange{{kind: "CREATE", id: id, table: t}}, err
	case *ast.AlterTableStmt:
		return h.alter(n, db)
	case *ast.DropTableStmt:
		if n.IsView || n.TemporaryKeyword != ast.TemporaryNone {
			return nil, nil
		}
		var out []tableChange
		for _, t := range n.Tables {
			out = append(out, tableChange{kind: "DROP", id: h.nameOf(t, db)})
		}
		return out, nil
	case *ast.DropDatabaseStmt:
		var out []tableChange
		for id := range h.known {
			if id.db == (tableID{db: n.Name.O}).stored(h.lower).db {
				out = append(out, tableChange{kind: "DROP DATABASE", id: id})
			}
		}
		return out, nil
	case *ast.CreateDatabaseStmt:
		if name := (tableID{db: n.Name.O}).stored(h.lower).db; !n.IfNotExists || h.databases[name] == "" {
			h.databases[name] = h.serverCollation
			h.database(n.Name.O, n.Options)
		}
	case *ast.AlterDatabaseStmt:
		if n.AlterDefaultDatabase {
			h.database(db, n.Options)
		} else {
			h.database(n.Name.O, n.Options)
		}
	case *ast.RenameTableStmt:
		return h.rename(n, db)
	case *ast.TruncateTableStmt:
		id := h.nameOf(n.Table, db)
		t, err := h.lookup(id)
		return []tableChange{{kind: "TRUNCATE", id: id, table: t}}, err
	case *ast.CreateIndexStmt:
		id := h.nameOf(n.Table, db)
		t, err := h.copyOf(id)
		if err != nil || t == nil {
			return nil, err
		}
		if n.KeyType == ast.IndexKeyTypeUnique {
			t.addUnique(n.IndexName, n.IndexPartSpecifications)
		}
		return []tableChange{{kind: "INDEX", id: id, table: t}}, nil
	case *ast.DropIndexStmt:
		id := h.nameOf(n.Table, db)
		t, err := h.copyOf(id)
		if err != nil || t == nil {
			return nil, err
		}
		t.dropIndex(n.IndexName)
		return []tableChange{{kind: "INDEX", id: id, table: t}}, nil
	}
	return nil, nil
}

// written lists the tables whose rows a statement may change.
func (h *history) written(st *statement) ([]tableID, error) {
	nodes, err := st.parse()
	if err != nil {
		return nil, err
	}
	var out tablesOf
	for _, n := range nodes {
		switch n := n.(type) {
		case *ast.InsertStmt: // and REPLACE; it may read others
			n.Table.Accept(&out)
		case *ast.UpdateStmt:
			n.TableRefs.Accept(&out)
		case *ast.DeleteStmt:
			n.TableRefs.Accept(&out)
		default:
			return nil, fmt.Errorf("the source does not support the statement %T", n)
		}
	}
	ids := make([]tableID, len(out))
	for i, t := range out {
		ids[i] = h.nameOf(t, st.db)
	}
	return ids, nil
}

// tablesOf gathers the tables that a part of a statement names.
type tablesOf []*ast.TableName

// Enter implements ast.Visitor.
func (t *tablesOf) Enter(n ast.Node) (ast.Node, bool) {
	if name, ok := n.(*ast.TableName); ok {
		*t = append(*t, name)
	}
	return n, false
}

// Leave implements ast.Visitor.
func (t *tablesOf) Leave(n ast.Node) (ast.Node, bool) { return n, true }

// database takes over a database's collation.
func (h *history) database(name string, options []*ast.DatabaseOption) {
	var charset, collate string
	for _, o := range options {
		switch o.Tp {
		case ast.DatabaseOptionCharset:
			charset = o.Value
		case ast.DatabaseOptionCollate:
			collate = o.Value
		default:
		}
	}
	name = tableID{db: name}.stored(h.lower).db
	h.databases[name] = h.defaults.choose(h.databases[name], charset, collate)
}

// copyOf is the table as it is known, to be changed; nil when it is not.
func (h *history) copyOf(id tableID) (*catalogTable, error) {
	t, err := h.lookup(id)
	if err != nil || t == nil {
		return nil, err
	}
	t = t.clone()
	for i := range t.uniques {
		u := &t.uniques[i]
		if slices.ContainsFunc(u.columns, func(n string) bool {
			at := t.index(n)
			return at >= 0 && t.columns[at].Family == record.FamilyGeometry
		}) { // MariaDB takes the first 8 bytes from its first ALTER on, where it made a hash before
			u.prefix, u.hashed = true, false
		}
	}
	return t, nil
}

func (c *catalogTable) clone() *catalogTable {
	out := *c
	out.columns, out.key, out.uniques = slices.Clone(c.columns), slices.Clone(c.key), slices.Clone(c.uniques)
	return &out
}

// fresh begins the name that a clause of ALTER TABLE gives a column. Other clauses of the statement find columns by the
// names that they had before it: two columns can take each other's.
const fresh = "\x00"

// named returns the name of a column that keys and places refer to: by the new names, where the statement gives any.
func (c *catalogTable) named(name string) string {
	if at := c.index(fresh + name); at >= 0 {
		return c.columns[at].Name
	}
	return name
}

// rename gives columns the names that a statement has for them. It returns the new names of columns that had another
// one, and the names that other columns had before.
func (c *catalogTable) rename(before []string) (renamed, reused []string, err error) {
	has := func(names []string, name string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
	}
	for i := range c.columns {
		name, given := strings.CutPrefix(c.columns[i].Name, fresh)
		if !given {
			continue
		}
		if c.index(name) >= 0 {
			return nil, nil, fmt.Errorf("column %s already exists", name)
		}
		if !c.columns[i].Added {
			renamed = append(renamed, name)
		}
		if c.columns[i].Name = name; has(before, name) || has(c.gone, name) {
			reused = append(reused, name)
		}
	}
	for i, u := range c.uniques {
		c.uniques[i].columns = slices.Clone(u.columns)
		for j, name := range u.columns {
			c.uniques[i].columns[j] = strings.TrimPrefix(name, fresh)
		}
	}
	all := slices.Concat(c.gone, before)
	slices.Sort(all)
	c.gone = slices.DeleteFunc(slices.Compact(all), func(name string) bool { return c.index(name) >= 0 })
	return renamed, reused, nil
}

// markRowID notes that the table has MySQL's invisible primary key, which definitions from earlier builds do not say.
func (c *catalogTable) markRowID() {
	at := c.index(rowIDName)
	if c.rowID || at < 0 {
		return
	}
	key, id := c.keyNames(), c.columns[at]
	c.columns = slices.Insert(slices.Delete(c.columns, at, at+1), 0, id)
	c.rowID = true
	c.setKey(key)
}

func (c *catalogTable) index(name string) int {
	return slices.IndexFunc(c.columns, func(x record.Column) bool { return strings.EqualFold(x.Name, name) })
}

// keyNames and setKey go by names while columns move.
func (c *catalogTable) keyNames() []string {
	out := make([]string, len(c.key))
	for i, k := range c.key {
		out[i] = c.columns[k].Name
	}
	return out
}

func (c *catalogTable) setKey(names []string) {
	c.key = nil
	for _, n := range names {
		if at := c.index(n); at >= 0 {
			c.key = append(c.key, at)
			c.columns[at].Nullable = false
			if c.columns[at].Default == "" && c.columns[at].HasDefault && c.columns[at].Family != record.FamilyChar && c.columns[at].Family != record.FamilyVarchar {
				c.columns[at].HasDefault = false
			}
		}
	}
}

func (c *catalogTable) partNames(parts []*ast.IndexPartSpecification) []string {
	var out []string
	for _, p := range parts {
		if p.Column == nil {
			return nil // an expression
		}
		out = append(out, c.named(p.Column.Name.O))
	}
	return out
}

func (c *catalogTable) addUnique(name string, parts []*ast.IndexPartSpecification) {
	if names := c.partNames(parts); names != nil {
		if name == "" {
			name = strings.TrimPrefix(names[0], fresh)
		}
		prefix := slices.ContainsFunc(parts, func(p *ast.IndexPartSpecification) bool { return p.Length > 0 })
		c.uniques = append(c.uniques, uniqueKey{name: name, columns: names, prefix: prefix})
	}
}

func (c *catalogTable) dropIndex(name string) {
	if strings.EqualFold(name, "PRIMARY") {
		c.key = nil
	}
	c.uniques = slices.DeleteFunc(c.uniques, func(u uniqueKey) bool { return strings.EqualFold(u.name, name) })
}

// unique is the first unique index without nullable columns, as the server finds it: one of whole columns, if there is one.
func (c *catalogTable) unique() (found []string) {
	for _, u := range c.uniques {
		switch {
		case c.nullable(u):
		case !u.prefix && !u.hashed:
			return u.columns
		case found == nil:
			found = u.columns
		}
	}
	return found
}

func (c *catalogTable) nullable(u uniqueKey) bool {
	return slices.ContainsFunc(u.columns, func(n string) bool { at := c.index(n); return at < 0 || c.columns[at].Nullable })
}

func (h *history) create(n *ast.CreateTableStmt, db string, id tableID) (*catalogTable, error) {
	if n.ReferTable != nil {
		return h.copyOf(h.nameOf(n.ReferTable, db))
	}
	if n.Select != nil {
		return nil, nil // the columns are those of a query: the server is asked
	}
	t := &catalogTable{sure: true}
	t.options(n.Options)
	t.charset = cmp.Or(t.charset, charsetOf(h.databases[id.db]))
	if t.charset == "" {
		return nil, nil // the server's own, which only it knows
	}
	t.collation = h.defaults.ofTable(h.databases[id.db], h.databases[id.db], n.Options, h.flavor == "mariadb")
	for _, d := range n.Cols {
		t.columns = append(t.columns, h.column(t, d))
	}
	if first := n.Cols; len(first) > 0 && first[0].Name.Name.L == rowIDName {
		t.rowID = slices.ContainsFunc(first[0].Options, func(o *ast.ColumnOption) bool {
			return o.Tp == ast.ColumnOptionColumnFormat
		})
	}
	for _, d := range n.Cols {
		t.inlineKeys(d)
	}
	for _, c := range n.Constraints {
		t.constrain(c)
	}
	return t, nil
}

func (c *catalogTable) options(list []*ast.TableOption) {
	for _, o := range list {
		switch o.Tp {
		case ast.TableOptionCharset:
			c.charset = strings.ToLower(o.StrValue)
		case ast.TableOptionCollate:
			c.charset = cmp.Or(charsetOf(o.StrValue), c.charset)
		case ast.TableOptionComment:
			c.comment = o.StrValue
		case ast.TableOptionEngine:
			c.engine = o.StrValue
		default:
		}
	}
}

// inlineKeys takes over keys that are declared with a column.
func (c *catalogTable) inlineKeys(d *ast.ColumnDef) {
	for _, o := range d.Options {
		switch o.Tp {
		case ast.ColumnOptionPrimaryKey:
			c.setKey([]string{d.Name.Name.O})
		case ast.ColumnOptionUniqKey:
			c.uniques = append(c.uniques, uniqueKey{name: d.Name.Name.O, columns: []string{d.Name.Name.O}})
		default:
		}
	}
}

func (c *catalogTable) constrain(k *ast.Constraint) {
	switch k.Tp {
	case ast.ConstraintPrimaryKey:
		c.setKey(c.partNames(k.Keys))
	case ast.ConstraintUniq, ast.ConstraintUniqKey, ast.ConstraintUniqIndex:
		c.addUnique(k.Name, k.Keys)
	default:
	}
}

func (h *history) rename(n *ast.RenameTableStmt, db string) ([]tableChange, error) {
	// The pairs take effect in order, all or none: a swap goes through a third name.
	moved := map[tableID]*catalogTable{}
	var out []tableChange
	for _, p := range n.TableToTables {
		from, to := h.nameOf(p.OldTable, db), h.nameOf(p.NewTable, db)
		t, ok := moved[from]
		if !ok {
			var err error
			if t, err = h.lookup(from); err != nil {
				return nil, err
			}
		}
		moved[from], moved[to] = nil, t
		out = append(out, tableChange{kind: "ALTER", id: to, old: from, table: t, before: h.known[to]})
	}
	return out, nil
}

var typeNames = map[byte]string{
	pmysql.TypeTiny: "tinyint", pmysql.TypeShort: "smallint", pmysql.TypeInt24: "mediumint", pmysql.TypeLong: "int", pmysql.TypeLonglong: "bigint",
	pmysql.TypeNewDecimal: "decimal", pmysql.TypeFloat: "float", pmysql.TypeDouble: "double", pmysql.TypeBit: "bit", pmysql.TypeYear: "year",
	pmysql.TypeDate: "date", pmysql.TypeDuration: "time", pmysql.TypeDatetime: "datetime", pmysql.TypeTimestamp: "timestamp",
	pmysql.TypeString: "char", pmysql.TypeVarchar: "varchar", pmysql.TypeVarString: "varchar", pmysql.TypeTinyBlob: "tinytext", pmysql.TypeBlob: "text",
	pmysql.TypeMediumBlob: "mediumtext", pmysql.TypeLongBlob: "longtext", pmysql.TypeEnum: "enum", pmysql.TypeSet: "set", pmysql.TypeJSON: "json",
	pmysql.TypeGeometry: "geometry",
}

// widths are the display widths that MariaDB gives integers which are declared without one.
var widths = map[byte][2]int{
	pmysql.TypeTiny: {4, 3}, pmysql.TypeShort: {6, 5}, pmysql.TypeInt24: {9, 8}, pmysql.TypeLong: {11, 10}, pmysql.TypeLonglong: {20, 20},
}
