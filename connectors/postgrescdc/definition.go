package postgrescdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// columnNamesSQL is an expression that lists columns, given as an array of their numbers, for splitIdents.
func columnNamesSQL(table, numbers string) string {
	return fmt.Sprintf(`(SELECT string_agg(quote_ident(a.attname), ',' ORDER BY k.ord)
		FROM unnest(%s) WITH ORDINALITY k(num, ord) JOIN pg_attribute a ON a.attrelid=%s AND a.attnum=k.num)`,
		numbers, table)
}

// indexKeySQL is an expression for the numbers of the key columns of pg_index i.
func (c *conn) indexKeySQL() string {
	if c.major() < 11 { // no index has other columns
		return "i.indkey::int2[]"
	}
	return "(i.indkey::int2[])[0:i.indnkeyatts-1]"
}

// actions are the values of confdeltype and confupdtype, without NO ACTION.
var actions = map[string]string{"r": "RESTRICT", "c": "CASCADE", "n": "SET NULL", "d": "SET DEFAULT"}

// definitions reads the defaults, indexes and foreign keys of tables.
func (c *conn) definitions(
	ctx context.Context, tables map[uint32]*catalogTable,
) (map[uint32]*connectors.TableDefinition, error) {
	out, oids := map[uint32]*connectors.TableDefinition{}, oidArray(maps.Keys(tables))
	for oid, t := range tables {
		out[oid] = &connectors.TableDefinition{Dialect: "postgres"}
		for i, number := range t.numbers {
			out[oid].Columns = append(out[oid].Columns, connectors.ColumnDefinition{ID: number, Name: t.columns[i].Name})
		}
	}
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT a.attrelid, a.attnum, a.attidentity<>'', %[1]s,
		pg_get_expr(d.adbin, CASE WHEN %[1]s THEN d.adrelid ELSE 0 END)
		FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid=a.attrelid AND d.adnum=a.attnum
		WHERE a.attrelid=ANY(%s) AND (a.atthasdef OR a.attidentity<>'')`, c.generatedSQL(), oids))
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		at := slices.Index(tables[oidOf(r[0])].numbers, int(atoi(r[1])))
		if at < 0 { // a dropped column
			continue
		}
		if col := &out[oidOf(r[0])].Columns[at]; r[3] == "t" {
			col.Generated = r[4]
		} else {
			col.Default, col.AutoIncrement = r[4], r[2] == "t" || strings.HasPrefix(r[4], "nextval(")
		}
	}
	if err := c.readIndexes(ctx, out, oids); err != nil {
		return nil, err
	}
	return out, c.readForeignKeys(ctx, out, oids)
}

func (c *conn) readIndexes(ctx context.Context, tables map[uint32]*connectors.TableDefinition, oids string) error {
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT i.indrelid, x.relname, i.indisprimary, i.indisunique,
		CASE WHEN i.indexprs IS NULL THEN %s END, pg_get_indexdef(i.indexrelid)
		FROM pg_index i JOIN pg_class x ON x.oid=i.indexrelid WHERE i.indrelid=ANY(%s) AND i.indisvalid ORDER BY 1, 2`,
		columnNamesSQL("i.indrelid", c.indexKeySQL()), oids))
	for _, r := range rows {
		index := connectors.Index{Name: r[1], Primary: r[2] == "t", Unique: r[3] == "t", Columns: splitIdents(r[4])}
		if !strings.HasSuffix(r[5], " USING btree ("+strings.ReplaceAll(r[4], ",", ", ")+")") {
			index.SQL = r[5]
		}
		t := tables[oidOf(r[0])]
		t.Indexes = append(t.Indexes, index)
	}
	return err
}

func (c *conn) readForeignKeys(ctx context.Context, tables map[uint32]*connectors.TableDefinition, oids string) error {
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT f.conrelid, f.conname, %s, n.nspname || '.' || p.relname, %s,
		f.confdeltype, f.confupdtype, f.condeferred
		FROM pg_constraint f JOIN pg_class p ON p.oid=f.confrelid JOIN pg_namespace n ON n.oid=p.relnamespace
		WHERE f.conrelid=ANY(%s) AND f.contype='f' AND (f.conislocal OR NOT p.relispartition) ORDER BY 1, 2`,
		columnNamesSQL("f.conrelid", "f.conkey"), columnNamesSQL("f.confrelid", "f.confkey"), oids))
	for _, r := range rows {
		t := tables[oidOf(r[0])]
		t.ForeignKeys = append(t.ForeignKeys, connectors.ForeignKey{
			Name: r[1], Columns: splitIdents(r[2]), Parent: r[3], ParentColumns: splitIdents(r[4]),
			OnDelete: actions[r[5]], OnUpdate: actions[r[6]], Deferred: r[7] == "t",
		})
	}
	return err
}

// declarationsSQL is a query for a number per table that changes with its columns, defaults, indexes and foreign keys.
const declarationsSQL = `SELECT oid, sum(version::text::int8) FROM (
	SELECT attrelid, xmin FROM pg_attribute WHERE attrelid>=16384 AND attnum>0
	UNION ALL SELECT adrelid, xmin FROM pg_attrdef
	UNION ALL SELECT indrelid, xmin FROM pg_index
	UNION ALL SELECT conrelid, p.xmin FROM pg_constraint JOIN pg_class p ON p.oid=confrelid) part(oid, version)
	GROUP BY 1`
