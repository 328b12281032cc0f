package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/collation"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Within PostgreSQL, a copy's columns get their source's citext and collations. The sink sets them after
// it has created or converted the columns, so that new and existing tables take one path.

const (
	defaultCollationQuery = `SELECT 'locale:' || coalesce(j->>'datlocale', j->>'daticulocale', j->>'datcollate')
	FROM pg_database d, to_jsonb(d) j WHERE datname = current_database()`

	// citextQuery returns whether the type is there, and whether the user may install it. Outside the
	// search path it counts as missing, because its operators would not be found.
	citextQuery = `SELECT (to_regtype('citext') IS NOT NULL)::text, (has_database_privilege(current_database(), 'CREATE')
	AND EXISTS (SELECT FROM pg_available_extensions WHERE name = 'citext' AND installed_version IS NULL))::text`

	// collationQuery finds a collation for a table. One from another schema would let a DROP SCHEMA
	// CASCADE remove the table's columns.
	collationQuery = `SELECT format('%I.%I', nspname, collname)
	FROM pg_collation o JOIN pg_namespace n ON n.oid = collnamespace, to_jsonb(o) j
	WHERE (nspname = 'pg_catalog' OR n.oid = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass(?)))
	AND collencoding IN (-1, pg_char_to_encoding(getdatabaseencoding())) AND j->>'collicurules' IS NULL
	AND CASE WHEN collisdeterministic THEN 'locale:' ELSE 'nondeterministic:' END ||
		replace(lower(coalesce(j->>'colllocale', j->>'colliculocale', j->>'collcollate')), 'utf-8', 'utf8') = ?
	ORDER BY collname LIMIT 1`

	citextFix = "CREATE EXTENSION citext; in a schema of the search path"
)

// postgresCollator chooses and sets the rules of text columns on one server.
type postgresCollator struct {
	*session
	// databaseDefault is empty until a column has needed it.
	databaseDefault string
}

// withDeclaredRules returns a table of PostgreSQL with its columns' rules. Messages have them only
// in a pipeline with steps, which may rename columns. Otherwise they come from the definition.
func (t *streamTarget) withDeclaredRules(src *record.Table, def *connectors.TableDefinition) *record.Table {
	if src.Dialect != "" || def.Dialect != "postgres" {
		return src
	}
	out := *src
	out.Dialect, out.Columns = record.DialectPostgres, slices.Clone(src.Columns)
	for _, declared := range def.Columns {
		if at := columnAt(src, t.names.columnName(declared.Name)); at >= 0 && tables.Chosen(&src.Columns[at]) == "" {
			out.Columns[at].Type, out.Columns[at].Collation = declared.Type, declared.Collation
		}
	}
	return &out
}

// applies reports whether the sink chooses the rules for a source's table. Elsewhere an application's
// schema has them.
func (t *postgresCollator) applies(src *record.Table) bool {
	hasOwnSchema := t.choices.application || t.choices.installed != nil || t.migrates
	return isPostgres(t.dialect) && src.Dialect == record.DialectPostgres && !hasOwnSchema
}

// wanted returns the rules for src.Columns[at]. A key compares bytes if its table keeps former
// spellings, or has the rows of several sources.
func (t *postgresCollator) wanted(
	ctx context.Context, src *record.Table, at int, isShared bool,
) (collation.Rules, error) {
	c := &src.Columns[at]
	if !t.applies(src) || !collation.HasRules(c) || tables.Chosen(c) != "" {
		return collation.Rules{}, nil
	}
	if t.databaseDefault == "" {
		rows, err := t.db.Texts(ctx, defaultCollationQuery)
		if err != nil {
			return collation.Rules{}, t.failure("read the database's collation", err)
		}
		t.databaseDefault = rows[0][0]
	}
	rules := collation.RulesOf(c.Type, c.Collation, t.databaseDefault)
	keepsSpellings := t.following.Shape != tables.Mirror || t.following.Shard != "" || isShared
	if keepsSpellings && rules.Folds() && slices.Contains(src.Key, at) {
		return collation.Rules{}, nil
	}
	return rules, nil
}

func (t *postgresCollator) findCitext(ctx context.Context) (isThere, mayInstall bool, err error) {
	rows, err := t.db.Texts(ctx, citextQuery)
	if err != nil {
		return false, false, t.failure("look for the type citext", err)
	}
	return rows[0][0] == "true", rows[0][1] == "true", nil
}

func lacksRules(table, columns, fix string) connectors.Finding {
	return connectors.Finding{
		Code: connectors.CodeAnswersDiffer, Table: table, Fix: fix,
		Message: "The copy lacks the source's collation in " + columns + ", so filters and groups may treat letter case " +
			"differently",
	}
}

// planCitext gives the planned columns the type citext, or names the missing extension.
func (t *postgresCollator) planCitext(ctx context.Context, src *record.Table, plan *connectors.TargetPlan) error {
	for at := range plan.Columns {
		column := &plan.Columns[at]
		rules, err := t.wanted(ctx, src, at, false)
		if err != nil {
			return err
		}
		if !rules.IsCitext || column.TargetType != "text" {
			continue
		}
		isThere, mayInstall, err := t.findCitext(ctx)
		if err != nil {
			return err
		}
		if isThere || mayInstall {
			column.TargetType = "citext"
		} else {
			plan.Findings = append(plan.Findings, lacksRules(src.Database+"."+src.Name, column.Name+" (citext)", citextFix))
		}
	}
	return nil
}

// followTextRules gives a copy's columns the rules of their source, and reports each failure.
func (t *streamTarget) followTextRules(ctx context.Context, s *follow.State, src *record.Table) error {
	own := detailsOf(s)
	given := map[string]collation.Rules{}
	for at := range src.Columns {
		name := src.Columns[at].Name
		want, err := t.postgresCollator.wanted(ctx, src, at, len(t.follower.StatesOf(s.Target)) > 1)
		if err != nil {
			return err
		}
		if want == (collation.Rules{}) && own.TextRules[name] == want {
			continue
		}
		tgt, err := t.schema.presentTarget(ctx, s.Target)
		if err != nil {
			return err
		}
		to := tgt.Column(name)
		if to == nil || !sqldb.Textual(to) && to.Text != "bpchar" {
			continue
		}
		have := collation.RulesOf(to.Text, to.Collation, t.postgresCollator.databaseDefault)
		switch collation.Decide(want, have, own.TextRules[name]) {
		case collation.Leave:
		case collation.Keep:
			given[name] = want
		case collation.Change:
			fix, err := t.setTextRules(ctx, s.Target, to, want)
			if err != nil {
				return err
			}
			given[name] = want
			if fix != "" {
				given[name] = own.TextRules[name]
			}
			// A locale that the server lacks changes only the order, and no user could correct that.
			if fix != "" && (want.Folds() || have.Folds()) {
				own.Answers = append(own.Answers, lacksRules(s.Name, name, fix))
			}
		}
	}
	own.TextRules = given
	return nil
}

// setTextRules changes a column. If that is impossible, it returns the user's fix.
func (t *streamTarget) setTextRules(
	ctx context.Context, table string, to *sqldb.Column, want collation.Rules,
) (fix string, err error) {
	const retry = "; the table's next reload ends this warning"
	if !t.policy.Evolve {
		return "give the column the source's type and collation" + retry, nil
	}
	typ := to.Text
	switch {
	case want.IsCitext:
		if isThere, err := t.installCitext(ctx); !isThere {
			return citextFix + retry, err
		}
		typ = "citext"
	case strings.HasSuffix(typ, "citext"):
		typ = "text"
	}
	name := `"default"`
	if want.Collation != "" {
		if name, err = t.ensureCollation(ctx, table, want); name == "" {
			return "create the collation " + want.Collation + " in the table's schema" + retry, err
		}
	}
	statement := fmt.Sprintf("ALTER TABLE %s ALTER %s TYPE %s COLLATE %s",
		t.dialect.Quote(table), t.dialect.Column(to.Name), typ, name)
	t.tc.Logger.Info("the sink changes a table", "statement", statement)
	err = t.alter(ctx, table, func() error { return t.db.Widen(ctx, table, to.Name, statement) })
	if err != nil && lasts(err) { // as for a user's index or foreign key
		return statement + retry, nil
	}
	return "", err
}

// defineIfAllowed runs DDL, and returns only the errors that a retry can help against.
func (t *streamTarget) defineIfAllowed(ctx context.Context, what, statement string) error {
	if err := t.failed(what, t.schema.define(ctx, statement)); err != nil && !lasts(err) {
		return err
	}
	return nil
}

func (t *streamTarget) installCitext(ctx context.Context) (isThere bool, err error) {
	isThere, mayInstall, err := t.postgresCollator.findCitext(ctx)
	if isThere || !mayInstall {
		return isThere, err
	}
	if err := t.defineIfAllowed(ctx, "install citext", "CREATE EXTENSION IF NOT EXISTS citext"); err != nil {
		return false, err
	}
	isThere, _, err = t.postgresCollator.findCitext(ctx)
	return isThere, err
}

// ensureCollation returns the quoted name of a collation with the rules, or "" if there can be none.
func (t *streamTarget) ensureCollation(ctx context.Context, table string, want collation.Rules) (string, error) {
	rows, err := t.db.Texts(ctx, collationQuery, t.dialect.Quote(table), collation.LocaleKey(want.Collation))
	if len(rows) > 0 {
		return rows[0][0], nil
	}
	if err != nil || want.ICULocale() == "" {
		return "", t.failed("look for a collation", err)
	}
	schema, _ := t.dialect.Split(table)
	name := t.dialect.Quote(t.dialect.Join(schema, "millrace_"+sqldb.ShortHash(want.Collation)))
	// Without the collation, the statement that uses it fails, and the status shows that statement.
	return name, t.defineIfAllowed(ctx, "create a collation", fmt.Sprintf(
		"CREATE COLLATION IF NOT EXISTS %s (provider = icu, locale = %s, deterministic = %t)",
		name, t.dialect.TextLiteral(want.ICULocale()), !strings.HasPrefix(want.Collation, "nondeterministic:")))
}

// textRulesDigest identifies the rules of a source's columns. It is empty if none has any.
func (t *postgresCollator) textRulesDigest(src *record.Table) string {
	var parts []string
	for i := range src.Columns {
		if c := &src.Columns[i]; t.applies(src) && collation.HasRules(c) {
			parts = append(parts, c.Name, c.Type, c.Collation)
		}
	}
	if parts == nil {
		return ""
	}
	return sqldb.ShortHash(parts...)
}
