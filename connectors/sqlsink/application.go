package sqlsink

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/verify/contract"
)

const keyNameCase = "name.case"

var _ contract.ApplicationTarget = (*task)(nil)

func applicationKeys() []configdef.Key {
	return []configdef.Key{
		{
			Name: tables.Purpose, Type: configdef.String, NoDefault: true, OneOf: []string{connectors.PurposeApplication},
			Importance: configdef.Medium, Group: "Schema", Rows: configdef.RowsChange,
			Doc: "Use of the copies of a stream topic, which chooses their types. application: the types that " +
				"applications expect, such as boolean for MySQL's tinyint(1).",
		},
		tables.ColumnTypesKey(nil), baselineKey(),
		{
			Name: keyNameCase, Type: configdef.String, NoDefault: true, OneOf: []string{"keep", "lower"},
			Importance: configdef.Low, Group: "Schema", Rows: configdef.RowsChange,
			Doc: "Letter case of the source's names of tables, and of columns on a stream topic. Not set: lower for an " +
				"application that moves from MySQL to PostgreSQL, where unquoted names are in lower case; otherwise keep.",
		},
		{
			Name: contract.SourceSystemKey, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Schema",
			Rows: configdef.RowsChange,
			Doc:  "System of the sources, such as mysql. A pipeline sets it for an application.",
		},
	}
}

// choices are the names and types that a config asks for, in place of the usual ones.
type choices struct {
	application, postgres, lowerCase bool
	overrides                        tables.Overrides
	installed                        *installation
}

// choicesOf reads a valid config.
func choicesOf(config map[string]string, postgres bool) choices {
	word := func(key string) string { return strings.ToLower(strings.TrimSpace(config[key])) }
	c := choices{application: word(tables.Purpose) == connectors.PurposeApplication, postgres: postgres}
	c.overrides = tables.OverridesOf(config[tables.ColumnTypes])
	c.installed = installationOf(config)
	c.lowerCase = word(keyNameCase) == "lower" ||
		word(keyNameCase) == "" && c.application && postgres && word(contract.SourceSystemKey) == "mysql"
	return c
}

func isPostgres(d sqldb.Dialect) bool { return d.Traits().Name == "postgres" }

// spell returns a source's name in the chosen case. Like PostgreSQL, it folds only ASCII.
func (c choices) spell(name string) string {
	if !c.lowerCase {
		return name
	}
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, name)
}

// columnName is ColumnName in the chosen case.
func (c choices) columnName(postgres bool, name string) string {
	return ColumnName(postgres, c.spell(name))
}

// assumedUUID is the type of a column that the sink, and not the user, takes for UUIDs.
const assumedUUID = "pg_catalog.uuid"

// typeOf returns the chosen type of a source's column, or "". dialect is the source's.
func (c choices) typeOf(src *record.Table, column *record.Column, dialect string) (typ string, byUser bool) {
	if c.installed != nil {
		return "", false
	}
	if typ := c.overrides.TypeOf(src, column); typ != "" || !c.application {
		return typ, typ != ""
	}
	switch {
	case dialect == "mysql" && c.postgres:
		return postgresTypeFor(column.Type), false
	case dialect == "postgres" && !c.postgres && column.Type == "json":
		return "json", false
	case dialect == "postgres" && c.postgres && strings.HasPrefix(column.Type, "time") &&
		strings.Contains(column.Type, "(0)"):
		return column.Type, false // the usual type has six fraction digits
	}
	return "", false
}

// postgresTypeFor returns the type that frameworks declare in PostgreSQL where they declare a type
// of MySQL, or "" for the usual one. widerType has the types for values that refute it.
func postgresTypeFor(mysqlType string) string {
	switch t := tables.ParseType(mysqlType); {
	case t.N == 1 && (t.Base == "tinyint" || t.Base == "bit"):
		return "boolean"
	case t.N == 36 && t.Base == "char":
		return assumedUUID
	case t.Base == "bigint" && t.Unsigned:
		return "bigint"
	}
	return ""
}

// AdviseApplication implements contract.ApplicationTarget.
func (*task) AdviseApplication(config map[string]string, list []connectors.SurveyedTable) []connectors.Finding {
	d, _, err := parseURL(config[URL], sqldb.Settings{})
	if err != nil || !isPostgres(d) {
		return nil
	}
	var booleans, capitals, types []string
	lower := choices{lowerCase: true}
	for _, t := range list {
		for _, c := range t.Table.Columns {
			name, dialect := t.Table.Name+"."+c.Name, dialectOf(t)
			if dialect == "mysql" && lower.spell(name) != name {
				capitals = append(capitals, name)
			}
			if dialect == "mysql" && postgresTypeFor(c.Type) == "boolean" {
				booleans = append(booleans, name)
			}
			isCitext := collation.RulesOf(c.Type, "", "").IsCitext // the copy keeps that type
			if typ, _ := d.TypeOf(&c, false); dialect == "postgres" && typ == "text" && c.Type != typ && !isCitext {
				types = append(types, name)
			}
		}
	}
	var losses []string
	for i, names := range [][]string{booleans, capitals, types} {
		if loss := [...]string{"are not boolean", "need quotes for their capitals", "are text"}[i]; len(names) > 0 {
			losses = append(losses, fmt.Sprintf("%d columns such as %s %s", len(names), names[0], loss))
		}
	}
	if len(losses) == 0 {
		return nil
	}
	return []connectors.Finding{{
		Code:    connectors.CodeCopyDiffers,
		Message: "An application's queries may fail on the copy: " + strings.Join(losses, ", ") + ".",
		Fix:     "If you will move an application, use --for application or for: application.",
	}}
}

func dialectOf(t connectors.SurveyedTable) string {
	if t.Definition == nil {
		return ""
	}
	return t.Definition.Dialect
}

// CheckSchema implements contract.ApplicationTarget.
func (*task) CheckSchema(ctx context.Context, c contract.Copies) ([]connectors.Finding, error) {
	return cutoverOf(c).Check(ctx)
}

// CreateSchema implements contract.ApplicationTarget.
func (*task) CreateSchema(ctx context.Context, c contract.Copies) error {
	if err := claimDropped(ctx, c); err != nil {
		return err
	}
	if err := cutoverOf(c).CreateTables(ctx); err != nil {
		return err
	}
	recordInherited(ctx, c)
	return nil
}

// recordInherited does not fail its command. Without the record, an outdated constraint suspends its
// table, and the status names it.
func recordInherited(ctx context.Context, c contract.Copies) { _ = cutoverOf(c).RecordInherited(ctx) }

// FollowSchema implements contract.ApplicationTarget.
func (t *task) FollowSchema(ctx context.Context, c contract.Copies) ([]string, error) {
	c, err := ownCopies(ctx, c, false)
	if err != nil || len(c.Tables) == 0 {
		return nil, err
	}
	var unrecorded error
	if !t.hasInherited {
		unrecorded = cutoverOf(c).EnsureInherited(ctx)
		t.hasInherited = unrecorded == nil
	}
	done, err := cutoverOf(c).Follow(ctx)
	if len(done) > 0 {
		recordInherited(ctx, c)
	}
	return done, cmp.Or(err, unrecorded)
}
