package oraclecdc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// catalogColumn is a column as ALL_TAB_COLS has it; precision and scale are -1 where there are none.
type catalogColumn struct {
	name, typ                string
	length, precision, scale int
}

// catalogTable is a table as the catalogue has it.
type catalogTable struct {
	owner, name string
	columns     []catalogColumn
	key         []string
	// hidden are columns that are not captured, though the log has them: invisible, virtual and unused
	// ones, and those that the server makes for itself.
	hidden []string
	// logged: the log has all columns of changed rows.
	logged bool
}

// table is a captured table.
type table struct {
	owner, name, topic string
	*record.Table
	// at is the place of each column of the database's table; -1: it is not captured.
	at    map[string]int
	rules []*cdc.ColumnRule // of Columns; nil: none
	texts []string          // how a query reads Columns as the text that LogMiner has for them
	// left are columns of types that the log does not show.
	left []string
}

func (t *table) id() string { return t.owner + "." + t.name }

// nameMax is how long names may be that LogMiner knows.
const nameMax = 30

// names are those of the columns that people have named.
func (c *catalogTable) names() []string {
	out := make([]string, len(c.columns))
	for i := range c.columns {
		out[i] = c.columns[i].name
	}
	return out
}

// build makes a table of what the catalogue says.
func (s *settings) build(c *catalogTable) (*table, error) {
	for _, name := range append([]string{c.owner, c.name}, c.names()...) {
		if len(name) > nameMax {
			return nil, configdef.Errorf("table %s.%s cannot be captured: LogMiner shows no changes of a table with a "+
				"name of more than %d characters, such as %s: leave the table out (%s), or rename it or the column", c.owner,
				c.name, nameMax, name, configdef.Ref(keyTableExclude))
		}
	}
	t := &table{owner: c.owner, name: c.name, topic: s.shape.Topic(s.prefix, c.owner, c.name), at: map[string]int{}, Table: &record.Table{Database: c.owner, Name: c.name, Envelope: s.envelope}}
	for _, col := range c.columns {
		t.at[col.name] = -1
		inKey := slices.Contains(c.key, col.name)
		full := t.id() + "." + col.name
		included := len(s.colIn) == 0 || cdc.Matches(s.colIn, full) || s.isOnlyContext(t)
		if !inKey && (cdc.Matches(s.colOut, full) || !included) {
			continue
		}
		rc, ok := columnOf(col.name, col.typ, col.length, col.precision, col.scale)
		if !ok {
			if inKey {
				return nil, fmt.Errorf("column %s of table %s is in its key and has type %s, which Millrace cannot capture: leave the table out", col.name, t.id(), col.typ)
			}
			t.left = append(t.left, col.name+" "+col.typ)
			continue
		}
		rc.Nullable = !inKey
		t.at[col.name] = len(t.Columns)
		t.Columns, t.texts = append(t.Columns, rc), append(t.texts, textOf(quote(col.name), col.typ))
	}
	for _, name := range c.hidden {
		t.at[name] = -1
	}
	for _, name := range c.key {
		if t.at[name] < 0 {
			return nil, configdef.Errorf("column %s of table %s is in its key and is invisible: make it visible, or leave "+
				"the table out (%s)", name, t.id(), configdef.Ref(keyTableExclude))
		}
		t.Key = append(t.Key, t.at[name])
	}
	var err error
	if t.MessageKey, err = s.shape.MessageKey(t.Table, nil); err != nil {
		return nil, err
	}
	t.rules = make([]*cdc.ColumnRule, len(t.Columns))
	for i := range t.Columns {
		t.rules[i] = s.shape.Rule(t.id(), &t.Columns[i])
		if t.rules[i] != nil && slices.Contains(t.RecordKey(), i) {
			return nil, fmt.Errorf("%s matches column %s of table %s, which is part of its key: key columns cannot be changed", t.rules[i].Key, t.Columns[i].Name, t.id())
		}
	}
	return t, nil
}

// ordered reports whether the snapshot can read the table in pieces, by its key.
func (t *table) ordered() bool {
	for _, at := range t.Key {
		switch t.Columns[at].Family {
		case record.FamilyInt, record.FamilyBigInt, record.FamilyDecimal, record.FamilyNumeric, record.FamilyChar, record.FamilyVarchar:
		default:
			return false
		}
	}
	return t.HasKey()
}

// fill puts the values of a statement into a row.
func (t *table) fill(row record.Row, list []assignment, b *cdc.Batch) error {
	for i := range list {
		a := &list[i]
		at, known := t.at[a.column]
		if !known {
			return needsSnapshot(fmt.Errorf("the log has a column %s that the table no longer has: LogMiner reads the log "+
				"with the current catalogue, and the table has changed since. Let the source catch up before an ALTER TABLE",
				a.column))
		}
		if at < 0 {
			continue
		}
		d, err := datum(&t.Columns[at], a.value, b)
		if err != nil {
			return fmt.Errorf("column %s: %w", a.column, err)
		}
		if r := t.rules[at]; r != nil {
			d = r.Apply(d, b)
		}
		row[at] = d
		b.Size += len(d.B)
	}
	return nil
}

// textOf reads a column as the text that LogMiner's statements have, by the formats of the session.
func textOf(name, typ string) string {
	switch {
	case typ == "NUMBER" || typ == "FLOAT":
		return "TO_CHAR(" + name + ",'TM9')"
	case typ == "RAW":
		return "RAWTOHEX(" + name + ")"
	case strings.Contains(typ, "TIME ZONE"):
		return "TO_CHAR(" + name + " AT TIME ZONE 'UTC','YYYY-MM-DD HH24:MI:SS.FF9')"
	case typ == "ROWID":
		return "ROWIDTOCHAR(" + name + ")"
	case strings.Contains(typ, "CHAR"):
		return name
	}
	return "TO_CHAR(" + name + ")"
}

// quote quotes a name. Oracle's names have no quotes in them.
func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, "") + `"` }
