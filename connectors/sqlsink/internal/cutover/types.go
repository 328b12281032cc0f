package cutover

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// pgColumnType returns the schema, name and kind of a column's type or element type, and the labels
// of an enum.
const pgColumnType = `SELECT nspname, e.typname, e.typtype::text,
  (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid=e.oid)
FROM pg_attribute JOIN pg_type t ON t.oid=atttypid
  JOIN pg_type e ON e.oid=CASE WHEN t.typcategory='A' AND t.typtype='b' THEN t.typelem ELSE t.oid END
  JOIN pg_namespace n ON n.oid=e.typnamespace WHERE attrelid=to_regclass($1) AND attname=$2`

var (
	typeSuffix    = regexp.MustCompile(`(\([^()"]*\))?(\[\])?$`)
	typeQualifier = regexp.MustCompile(`^` + qualifierSQL)
	displayWidth  = regexp.MustCompile(`(int|year)\(\d+\)`)
)

// typeMover gives the columns of copies within PostgreSQL their enums, domains and other types.
type typeMover struct {
	Databases
	session      *ddlSession
	report       *report
	catalog      *sourceCatalog
	isOverridden func(t CopiedTable, column string) bool
}

// restoreTypes gives the columns of a copy within PostgreSQL the types that the sink has replaced
// by text or by a domain's base type. It creates enums. Other types must exist in the target.
func (m typeMover) restoreTypes(ctx context.Context, t *cutoverTable) error {
	for _, from := range t.source.list {
		to := t.target.find(from.name)
		if !m.Source.Postgres || !m.Target.Postgres || to == nil || !m.losesType(&from, to) ||
			m.isOverridden(t.CopiedTable, from.name) {
			continue
		}
		rows, err := m.Source.texts(ctx, pgColumnType, m.Source.identifier(t.Table.Database, t.Table.Name), from.name)
		if err != nil || len(rows) == 0 {
			return err
		}
		if rows[0][2] != "d" && strings.TrimSuffix(to.declared, "[]") != "text" {
			continue
		}
		name, err := m.targetType(ctx, rows[0])
		if err == nil {
			err = m.session.convertColumn(ctx, t, to, name+typeSuffix.FindString(from.declared))
		}
		if to.unconverted = err; err == nil {
			to.declared, to.collation, to.hasDefault = from.declared, from.collation, false
			m.report.note(t.object("type", from.name), nil)
		}
	}
	return nil
}

var errNoType = errors.New("create the type or its extension in the target, and run the command again")

// targetType returns the target's quoted name for a row of pgColumnType.
func (m typeMover) targetType(ctx context.Context, row []string) (string, error) {
	schema, name, enum, labels := row[0], row[1], row[2] == "e", row[3]
	places := slices.Clone(m.catalog.places[schema])
	if !enum || len(places) == 0 { // routes do not move an extension's types
		places = append(places, schema)
	}
	for _, place := range places {
		quoted := m.Target.identifier(place, name)
		rows, err := m.Target.texts(ctx, "SELECT 1 WHERE to_regtype($1) IS NOT NULL", quoted)
		if err != nil || len(rows) > 0 {
			return quoted, err
		}
	}
	if !enum {
		return "", errNoType
	}
	quoted := m.Target.identifier(places[0], name)
	return quoted, m.session.createIn(ctx, places[0], "CREATE TYPE "+quoted+" AS ENUM ("+labels+")")
}

func hasState(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}

// losesType reports whether a copy's column has lost the values, checks or operators of its type.
func (c Databases) losesType(from, to *catalogColumn) bool {
	switch {
	case c.sameDialect():
		return c.plainType(from.declared) != c.plainType(to.declared)
	case c.Source.Postgres:
		return from.special
	case from.declared == "tinyint(1)": // MySQL's BOOLEAN
		return to.declared != "boolean"
	}
	return !to.special && (strings.HasPrefix(from.declared, "enum(") || strings.HasPrefix(from.declared, "set("))
}

// plainType returns one spelling for the types of a dialect that an application cannot tell apart.
func (c Databases) plainType(declared string) string {
	switch {
	case declared == "json" && !c.Target.Postgres:
		return "longtext" // as MariaDB calls it
	case !c.Target.Postgres:
		return displayWidth.ReplaceAllString(declared, "$1")
	case strings.TrimSuffix(declared, "[]") == "character varying":
		return strings.Replace(declared, "character varying", "text", 1)
	}
	return strings.Replace(typeQualifier.ReplaceAllString(declared, ""), "(6) with", " with", 1)
}

// typeDifference explains why losesType is true.
func (c Databases) typeDifference(t *cutoverTable, from, to *catalogColumn) string {
	reason := "the copy has " + to.declared + " in place of " + from.declared
	switch column := c.Target.identifier(to.name); {
	case to.unconverted != nil:
		return reason + ": " + to.unconverted.Error()
	case isDashedUUID(from, to):
		return reason + ", with dashes. An application that expects 32 digits, as Django does, finds no row by this " +
			"column; install its own schema, or create the pipeline with --type 'uuid=char(32)'"
	case from.declared == "tinyint(1)" && c.Target.Postgres:
		return reason + "; for a boolean, run ALTER TABLE " + t.quoted + " ALTER " + column + " DROP DEFAULT, ALTER " +
			column + " TYPE boolean USING " + column + "<>0, and this command again"
	}
	return reason
}
