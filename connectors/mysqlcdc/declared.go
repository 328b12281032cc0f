package mysqlcdc

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// parseDefinition reads the output of SHOW CREATE TABLE for a table in database db. Unlike information_schema, that
// statement shows foreign keys to every reader, and writes defaults as SQL on all servers. Columns get no types.
func parseDefinition(sql, db string) *connectors.TableDefinition {
	d := &connectors.TableDefinition{Dialect: "mysql"}
	r := &reducer{in: tokensOf(sql, dialect{})}
	for _, part := range r.list() {
		switch r := (&reducer{in: part}); {
		case r.at(0).is("PRIMARY", "UNIQUE", "KEY", "FULLTEXT", "SPATIAL"), r.at(0).is("VECTOR") && r.at(1).is("KEY"):
			d.Indexes = append(d.Indexes, r.declaredIndex())
		case r.at(0).is("CONSTRAINT"):
			if r.at(2).is("FOREIGN") {
				d.ForeignKeys = append(d.ForeignKeys, r.declaredForeignKey(db))
			}
		case !r.at(1).is("FOR"): // PERIOD FOR
			d.Columns = append(d.Columns, r.declaredColumn())
		}
	}
	return d
}

// addCollations gives the text columns their collations. It also adds COLLATE to the types of the
// key columns that distinguish case, so that sinks can check their targets. d has the columns of t,
// and sql is the output of SHOW CREATE TABLE.
func addCollations(d *connectors.TableDefinition, t *record.Table, sql string) {
	r := &reducer{in: tokensOf(sql, dialect{})}
	items := map[string][]token{}
	for _, item := range slices.Backward(r.list()) { // columns come before keys
		items[item[0].text] = item
	}
	ofTable, key := r.collation(""), t.RecordKey()
	for at := range t.Columns {
		c, column := &d.Columns[at], &t.Columns[at]
		if isText := column.Charset != "" || len(column.Values) > 0; !isText || items[c.Name] == nil {
			continue
		}
		name := (&reducer{in: items[c.Name][1:]}).collation(ofTable)
		distinguishesCase := column.Charset != "" && name != "" && !strings.HasSuffix(name, "_ci")
		if distinguishesCase && slices.Contains(key, at) {
			c.Type += " COLLATE " + name
		}
		if !strings.HasPrefix(name, "binary") {
			c.Collation = name
		}
	}
}

// impliedCollations are the defaults of character sets, unless the default ends in _general_ci.
// MySQL omits a default from a declaration, unless it is utf8mb4_0900_ai_ci.
var impliedCollations = map[string]string{
	"latin1": "latin1_swedish_ci", "dec8": "dec8_swedish_ci", "swe7": "swe7_swedish_ci", "hp8": "hp8_english_ci",
	"latin5": "latin5_turkish_ci", "tis620": "tis620_thai_ci", "euckr": "euckr_korean_ci", "big5": "big5_chinese_ci",
	"gb2312": "gb2312_chinese_ci", "gbk": "gbk_chinese_ci", "gb18030": "gb18030_chinese_ci", "ujis": "ujis_japanese_ci",
	"sjis": "sjis_japanese_ci", "cp932": "cp932_japanese_ci", "eucjpms": "eucjpms_japanese_ci",
}

// collation reads the options of a column or table. A character set alone stands for its default.
func (r *reducer) collation(inherited string) string {
	for len(r.in) > 0 {
		switch {
		case r.drop("COLLATE"):
			r.drop("=")
			return r.at(0).text
		case r.drop("CHARACTER"), r.drop("CHARSET"):
			r.drop("SET")
			r.drop("=")
			inherited = cmp.Or(impliedCollations[r.at(0).text], r.at(0).text+"_general_ci")
		default:
			r.skip(max(1, r.group(0)))
		}
	}
	return inherited
}

// list skips to the next pair of brackets, and returns the items between them.
func (r *reducer) list() [][]token {
	for len(r.in) > 0 && !r.at(0).is("(") {
		r.skip(1)
	}
	n := r.group(0)
	defer r.skip(n)
	if n < 3 {
		return nil
	}
	return slices.DeleteFunc(parts(r.in[1:n-1]), func(item []token) bool { return len(item) == 0 })
}

// names is list for names of columns. plain is false if an item has a length or an order, or is an expression.
func (r *reducer) names() (names []string, plain bool) {
	plain = true
	for _, item := range r.list() {
		if !item[0].isName() {
			return nil, false
		}
		names, plain = append(names, item[0].text), plain && len(item) == 1
	}
	return names, plain
}

// expression returns the tokens up to the next space outside of brackets.
func (r *reducer) expression() string {
	n := 0
	for n < len(r.in) && (n == 0 || !r.in[n].gap) {
		n += max(1, r.group(n))
	}
	defer r.skip(n)
	return textOf(r.in[:n])
}

func (r *reducer) declaredColumn() connectors.ColumnDefinition {
	c := connectors.ColumnDefinition{Name: r.at(0).text}
	for r.skip(1); len(r.in) > 0; {
		switch {
		case r.drop("DEFAULT"):
			if !r.drop("NULL") {
				c.Default = r.expression()
			}
		case r.drop("AS"):
			c.Generated = r.expression()
		default:
			r.skip(max(1, r.group(0)))
		}
	}
	return c
}

func (r *reducer) declaredIndex() connectors.Index {
	sql, ordinary := textOf(r.in), r.at(0).is("PRIMARY", "UNIQUE", "KEY")
	index := connectors.Index{Name: "PRIMARY", Primary: r.at(0).is("PRIMARY"), Unique: r.at(0).is("PRIMARY", "UNIQUE")}
	if !r.drop("KEY") {
		r.skip(2)
	}
	if !index.Primary {
		index.Name = r.at(0).text
	}
	var plain bool
	if index.Columns, plain = r.names(); !plain || !ordinary {
		index.SQL = sql
	}
	return index
}

func (r *reducer) declaredForeignKey(db string) connectors.ForeignKey {
	key := connectors.ForeignKey{Name: r.at(1).text}
	key.Columns, _ = r.names()
	if r.drop("REFERENCES"); r.at(1).is(".") {
		db = r.at(0).text
		r.skip(2)
	}
	key.Parent = db + "." + r.at(0).text
	key.ParentColumns, _ = r.names()
	for r.drop("ON") {
		action := &key.OnUpdate
		if r.at(0).is("DELETE") {
			action = &key.OnDelete
		}
		if r.skip(1); r.drop("SET") {
			*action = "SET " + r.at(0).text
		} else if !r.drop("NO") {
			*action = r.at(0).text
		}
		r.skip(1)
	}
	return key
}

// Preload implements snapshot.Preloader.
func (c *snapshotConn) Preload(ctx context.Context, ids []tableID) error {
	names := map[string][]string{}
	for _, id := range ids {
		names[id.db] = append(names[id.db], id.name)
	}
	c.loaded = map[tableID]*catalogTable{}
	for db, list := range names {
		tables, err := c.catalogsOf(ctx, db, list)
		if err != nil {
			return err
		}
		maps.Copy(c.loaded, tables)
	}
	return nil
}

// showCreate returns a table's declaration, or "" if the table is missing or hidden. A statement is in the binlog
// before information_schema shows its effect, and SHOW CREATE TABLE waits for its end.
func (c *conn) showCreate(ctx context.Context, id tableID) (string, error) {
	row, err := c.one(ctx, showCreateSQL(id))
	if len(row) > 1 {
		return row[1], nil
	}
	if errorCode(err) == 0 || errorCode(err) == mysql.ER_LOCK_WAIT_TIMEOUT {
		return "", connectors.Retriable(err)
	}
	return "", nil
}
