package cutover

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
)

const pgConstraintsQuery = `SELECT conname, pg_get_constraintdef(oid),
  CASE contype WHEN 'c' THEN 'check' WHEN 'x' THEN 'exclusion constraint' WHEN 'p' THEN 'deferral'
  ELSE 'unique constraint' END
FROM pg_constraint WHERE conrelid=to_regclass($1) AND (contype IN ('c','u','x') OR contype='p' AND condeferrable)
ORDER BY 1`

// mysqlCheckSQL matches a line of SHOW CREATE TABLE with the check of a table or a column.
var mysqlCheckSQL = regexp.MustCompile(`(?m)^  (?:CONSTRAINT )?(` + mysqlIdentifier + `).*? (CHECK \(.*\))`)

// constraintMover gives the copies their checks, unique constraints and foreign keys.
type constraintMover struct {
	Databases
	session      *ddlSession
	report       *report
	copies       copyList
	isOverridden func(t CopiedTable, column string) bool
	application  bool
}

// moveConstraints creates check, unique and exclusion constraints between two PostgreSQL databases. Otherwise it only
// lists them, and a unique constraint becomes an index.
func (c constraintMover) moveConstraints(ctx context.Context, t *cutoverTable) error {
	if !c.Source.Postgres {
		return c.listMySQLChecks(ctx, t)
	}
	wanted, err := c.Source.texts(ctx, pgConstraintsQuery, c.Source.identifier(t.Table.Database, t.Table.Name))
	var existing [][]string
	if err == nil && len(wanted) > 0 {
		existing, err = c.targetConstraints(ctx, t)
	}
	if err != nil {
		return err
	}
	for _, v := range wanted {
		name, definition, o := v[0], v[1], t.object(v[2], v[0])
		switch {
		case o.Kind == "deferral" && !slices.ContainsFunc(existing, func(e []string) bool { return e[1] == definition }):
			c.report.leave(o, "the copy's primary key is not deferrable")
		case slices.ContainsFunc(existing, func(e []string) bool { return e[0] == name || e[1] == definition }):
			c.report.note(o, nil)
		case c.Target.Postgres:
			c.report.note(o, c.addConstraint(ctx, t, name, definition))
		case o.Kind != "unique constraint" || strings.Contains(definition, " DEFERRABLE"):
			c.report.leave(o, "the declaration has no translation: "+definition)
		}
	}
	return nil
}

// targetConstraints returns the name and the definition of a copy's constraints. On MySQL, these
// are only the checks.
func (c constraintMover) targetConstraints(ctx context.Context, t *cutoverTable) (list [][]string, err error) {
	if c.Target.Postgres {
		return c.Target.texts(ctx, pgConstraintsQuery, t.quoted)
	}
	var declaration string
	err = c.Target.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.quoted).Scan(new(string), &declaration)
	for _, m := range mysqlCheckSQL.FindAllStringSubmatch(declaration, -1) {
		list = append(list, []string{unquoteIdentifier(m[1]), m[2]})
	}
	return list, err
}

// listMySQLChecks lists the source's checks that the copy has under neither their name nor their
// condition. It adds those of JSON columns, and the simple ones for an application in PostgreSQL.
func (c constraintMover) listMySQLChecks(ctx context.Context, t *cutoverTable) error {
	declaration, err := c.showCreate(ctx, t)
	checks := mysqlCheckSQL.FindAllStringSubmatch(declaration, -1)
	if err != nil || len(checks) == 0 {
		return err
	}
	existing, err := c.targetConstraints(ctx, t)
	for _, m := range checks {
		name := unquoteIdentifier(m[1])
		to := t.target.find(name)
		isJSON := m[2] == "CHECK (json_valid("+m[1]+"))" && to != nil // MariaDB's JSON is a text with this check
		same := func(e []string) bool { return e[0] == name || c.sameCheck(ctx, t, m[2], e[1]) }
		var translated string
		if c.application && c.Target.Postgres && !strings.Contains(declaration, m[2]+" /*!80016 NOT ENFORCED") {
			translated = c.translateCheck(t, m[2])
		}
		switch o := t.object("check", name); {
		case isJSON && strings.HasPrefix(to.declared, "json") || slices.ContainsFunc(existing, same):
		case isJSON && c.isOverridden(t.CopiedTable, name):
		case isJSON && c.application && c.Target.Postgres:
			if err := c.session.convertColumn(ctx, t, to, "jsonb"); err != nil {
				c.report.leave(t.object("type", name), "the copy has text in place of JSON: "+err.Error())
			} else {
				to.declared, to.hasDefault = "jsonb", false
				c.report.note(t.object("type", name), nil)
			}
		case isJSON && !c.Target.Postgres && c.addConstraint(ctx, t, name, m[2]) == nil:
			c.report.note(o, nil)
		case translated != "" && c.addConstraint(ctx, t, name, translated) == nil:
			c.report.note(o, nil)
		default:
			c.report.leave(o, "write it for the target, and add it under this name: "+m[2])
		}
	}
	return err
}

// renameKey gives the primary key of a copy within PostgreSQL the source's name, which upserts and
// migrations use.
func (c constraintMover) renameKey(ctx context.Context, t *cutoverTable) error {
	at := slices.IndexFunc(t.Definition.Indexes, t.isKey)
	if !c.Source.Postgres || !c.Target.Postgres || at < 0 {
		return nil
	}
	const query = "SELECT conname FROM pg_constraint WHERE conrelid=to_regclass($1) AND contype='p'"
	rows, err := c.Target.texts(ctx, query, t.quoted)
	if name := t.Definition.Indexes[at].Name; len(rows) > 0 && rows[0][0] != name {
		c.report.note(t.object("key name", name), c.session.exec(ctx, "ALTER TABLE "+t.quoted+" RENAME CONSTRAINT "+
			c.Target.identifier(rows[0][0])+" TO "+c.Target.identifier(name)))
	}
	return err
}

func (c constraintMover) addConstraint(ctx context.Context, t *cutoverTable, name, definition string) error {
	add := "ALTER TABLE " + t.quoted + " ADD CONSTRAINT "
	return c.session.exec(ctx, add+c.Target.identifier(name)+" "+definition,
		add+c.Target.identifier(spareName(t, name, definition))+" "+definition)
}

// catalogForeignKeysQuery returns the parent's name, and the child's columns, one on each line.
var catalogForeignKeysQuery = tableQuery{
	mysql: `SELECT referenced_table_name, GROUP_CONCAT(column_name ORDER BY ordinal_position SEPARATOR 0x0a)
FROM information_schema.key_column_usage WHERE table_schema=? AND table_name=? AND referenced_table_name IS NOT NULL
GROUP BY constraint_name, referenced_table_name`,
	postgres: `SELECT relname, (SELECT string_agg(attname, chr(10) ORDER BY n)
  FROM unnest(conkey) WITH ORDINALITY k(number, n) JOIN pg_attribute ON attrelid=conrelid AND attnum=number)
FROM pg_constraint JOIN pg_class c ON c.oid=confrelid WHERE conrelid=to_regclass($1)`,
}

// pgForeignKeyOptions matches the text after the parent's columns: MATCH, actions, DEFERRABLE and NOT VALID.
var pgForeignKeyOptions = regexp.MustCompile(`(?s)^FOREIGN KEY \((?:"[^"]*"|[^")])*\)(?:"[^"]*"|[^")])*\)(.*)$`)

// widenKeys gives both ends of each foreign key the same integer type, and a child of long text its parent's type.
// MySQL needs that, and PostgreSQL does not.
func (c constraintMover) widenKeys(ctx context.Context) error {
	if !c.Source.Postgres || c.Target.Postgres {
		return nil
	}
	for t, column, wider := c.narrowKey(); t != nil; t, column, wider = c.narrowKey() {
		column.declared = wider
		if err := c.session.exec(ctx, "ALTER TABLE "+t.quoted+" "+c.session.alterClause(column, nil)); err != nil {
			return fmt.Errorf("cannot change column %s of %s for its foreign key: %w", column.name, t.quoted, err)
		}
	}
	return nil
}

// narrowKey returns a column that needs the type at the other end of its foreign key. t is nil if all match.
func (c constraintMover) narrowKey() (t *cutoverTable, column *catalogColumn, wider string) {
	width := func(c *catalogColumn) int {
		return slices.Index([]string{"smallint", "int", "bigint"}, typeArgument.ReplaceAllString(c.declared, ""))
	}
	for _, child := range c.copies {
		for _, k := range child.Definition.ForeignKeys {
			parent := c.copies.find(k.Parent)
			for i := 0; parent != nil && i < len(k.Columns); i++ {
				switch from, to := child.target.find(k.Columns[i]), parent.target.find(k.ParentColumns[i]); {
				case from == nil || to == nil:
				case from.declared == "longtext" && strings.HasPrefix(to.declared, "varchar("):
					return child, from, to.declared
				case width(from) < 0 || width(to) < 0:
				case width(from) < width(to):
					return child, from, to.declared
				case width(from) > width(to):
					return parent, to, from.declared
				}
			}
		}
	}
	return nil, nil, ""
}

func (c constraintMover) moveForeignKeys(ctx context.Context, t *cutoverTable) error {
	existing, err := c.Target.askCatalog(ctx, catalogForeignKeysQuery, t.Schema, t.Name)
	if err != nil {
		return err
	}
	for _, k := range t.Definition.ForeignKeys {
		o, parent := t.object("foreign key", k.Name), c.copies.find(k.Parent)
		if parent == nil {
			c.report.leave(o, "the target has no mirror of "+k.Parent)
			continue
		}
		options, err := c.foreignKeyOptions(ctx, t, k)
		from, to := t.target.spell(k.Columns), parent.target.spell(k.ParentColumns)
		wanted := []string{parent.Name, strings.Join(from, "\n")}
		switch {
		case err != nil:
			return err
		case from == nil || to == nil:
			c.report.leave(o, "the copy lacks one of its columns")
		case slices.ContainsFunc(existing, func(e []string) bool { return slices.Equal(e, wanted) }):
			c.report.note(o, nil)
		case !c.Target.Postgres && strings.Contains(options, "SET DEFAULT"):
			c.report.leave(o, "MySQL has no action SET DEFAULT")
		case !c.Target.Postgres && c.Source.Postgres && (exceedsMySQLKey(t, from) || exceedsMySQLKey(parent, to)):
			c.report.leave(o, "its columns are too long for an index of MySQL")
		default:
			c.report.note(o, c.addConstraint(ctx, t, k.Name, "FOREIGN KEY ("+c.Target.identifiers(from)+") REFERENCES "+
				parent.quoted+" ("+c.Target.identifiers(to)+")"+options))
		}
		if k.Deferred && !c.Target.Postgres {
			c.report.leave(t.object("deferral", k.Name), "MySQL checks a foreign key at each row, not at the commit")
		}
	}
	return nil
}

// exceedsMySQLKey reports whether InnoDB cannot index the whole values of some columns.
func exceedsMySQLKey(t *cutoverTable, columns []string) bool {
	const keyBytes, characterBytes = 3072, 4
	size := 0
	for _, name := range columns {
		declared := t.target.find(name).declared
		if strings.HasSuffix(declared, "text") || strings.HasSuffix(declared, "blob") {
			return true
		}
		if length, ok := strings.CutPrefix(declared, "varchar("); ok {
			n, _ := strconv.Atoi(strings.TrimSuffix(length, ")"))
			size += characterBytes * n
		}
	}
	return size > keyBytes
}

func (c constraintMover) foreignKeyOptions(ctx context.Context, t *cutoverTable, k connectors.ForeignKey,
) (string, error) {
	if c.Source.Postgres && c.Target.Postgres {
		const query = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid=to_regclass($1) AND conname=$2"
		var definition string
		table := c.Source.identifier(t.Table.Database, t.Table.Name)
		err := c.Source.QueryRowContext(ctx, query, table, k.Name).Scan(&definition)
		return pgForeignKeyOptions.ReplaceAllString(definition, "$1"), err
	}
	var options string
	if k.OnDelete != "" {
		options += " ON DELETE " + k.OnDelete
	}
	if k.OnUpdate != "" {
		options += " ON UPDATE " + k.OnUpdate
	}
	return options, nil
}

// sameCheck reports whether a check of a MySQL source means the same as one of the target.
func (c constraintMover) sameCheck(ctx context.Context, t *cutoverTable, want, have string) bool {
	if c.Target.Postgres {
		return pgPrinter{server: c.Target}.same(ctx, t.quoted, c.translateCheck(t, want), have)
	}
	return mysqlPrinter{c.session.conn}.same(ctx, t.quoted, want, have)
}
