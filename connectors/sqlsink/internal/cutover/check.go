package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

const (
	// A plan tries the longest and largest of the first sampleRows values of a column. Each has at
	// most sampleBytes.
	sampleRows, sampleValues, sampleBytes = 100_000, 100, 100_000
	// sampleTime bounds the samples of all columns.
	sampleTime = 20 * time.Second
)

// Check returns a plan's warnings: why the target cannot get its own schema or parts of it, and the
// columns whose values do not fit their chosen type. It changes nothing.
func (c Cutover) Check(ctx context.Context) (found []connectors.Finding, err error) {
	r := newRun(c)
	defer r.session.close()
	if err := r.session.open(ctx); err != nil {
		return nil, err
	}
	if c.Installed {
		return r.newInstalledSchema().check(ctx)
	}
	if c.wantsOwnSchema() {
		if found, err = r.checkOwnSchema(ctx); err != nil {
			return found, err
		}
	}
	found = append(found, c.checkLocale(ctx)...)
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	for _, t := range c.Tables {
		for i := range t.Table.Columns {
			f, err := r.checkValues(ctx, t, &t.Table.Columns[i])
			if err != nil {
				return found, err
			}
			found = append(found, f...)
		}
	}
	return found, nil
}

// checkLocale warns before the load, because a database cannot change its locale.
func (c Databases) checkLocale(ctx context.Context) []connectors.Finding {
	if !c.Source.Postgres || !c.Target.Postgres {
		return nil
	}
	difference, _ := c.localeDifference(ctx) // the cut-over reports an error
	if difference == "" {
		return nil
	}
	return []connectors.Finding{{
		Code: connectors.CodeAnswersDiffer, Message: "In the target, " + difference + ".",
		Fix: "Create the target's database with TEMPLATE template0 and the source's options.",
	}}
}

func (r *cutoverRun) checkOwnSchema(ctx context.Context) ([]connectors.Finding, error) {
	switch why, err := r.whyTranslated(ctx); {
	case err != nil:
		return nil, err
	case why != "":
		return []connectors.Finding{{
			Code:    connectors.CodeCopyDiffers,
			Message: "The target cannot get the source's own schema: " + why + ".",
			Fix:     "Remove the cause, or create the objects that the cut-over lists, such as views and triggers.",
		}}, nil
	case r.Target.Postgres:
		return r.checkPostgres(ctx)
	case r.Source.seesPrograms(ctx, r.Tables[0].Table.Database):
		return nil, nil
	}
	return []connectors.Finding{{
		Code:    connectors.CodeMissingPrivilege,
		Message: "The source's user may not see all views, triggers, routines and events, which the cut-over moves.",
		Fix:     "Grant it SHOW VIEW, TRIGGER, EXECUTE and EVENT on the database.",
	}}, nil
}

// checkPostgres tries the source's schemas and extensions, on which most other objects depend. It
// rolls each statement back.
func (r *cutoverRun) checkPostgres(ctx context.Context) (found []connectors.Finding, err error) {
	if err := r.readSource(ctx); err != nil {
		return nil, err
	}
	s := r.newRestorer()
	if err := s.readDumps(ctx); err != nil {
		return nil, err
	}
	for _, e := range s.wantedEntries() {
		if e.kind != "EXTENSION" && e.kind != "SCHEMA" || s.has[e.entryKey] {
			continue
		}
		refusal := r.session.runScript(ctx, "BEGIN; "+scriptOf(s.lacking(nil, e)))
		if err := r.session.runScript(ctx, "ROLLBACK"); err != nil {
			return found, err
		}
		if refusal != nil {
			found = append(found, connectors.Finding{
				Code:    connectors.CodeMissingPrivilege,
				Message: fmt.Sprintf("The target's user cannot create %s %s: %v.", e.object().Kind, e.tag, refusal),
				Fix:     "Have an administrator run this in the target: " + strings.TrimSpace(e.create) + r.grantFor(ctx, e),
			})
		}
	}
	rows, err := r.Source.texts(ctx, pgTables)
	copied := r.Tables.copiedNames()
	for _, v := range rows {
		if name := v[0] + "." + v[1]; v[3] == "1" && copied[name] {
			found = append(found, connectors.Finding{
				Code: connectors.CodeNameConflict, Table: name, Action: connectors.ActionExclude,
				Message: "Table " + name + " belongs to an extension, which creates and fills it in the target.",
			})
		}
	}
	return found, err
}

// grantFor returns the statement that lets the target's user fill a schema, or "" for other
// entries.
func (r *cutoverRun) grantFor(ctx context.Context, e *dumpEntry) string {
	var user string
	if e.kind != "SCHEMA" || r.session.conn.QueryRowContext(ctx, "SELECT current_user").Scan(&user) != nil {
		return ""
	}
	return " ALTER SCHEMA " + r.Target.identifier(e.tag) + " OWNER TO " + r.Target.identifier(user) + ";"
}

// sampledFamilies have values that both dialects read from each other's text.
var sampledFamilies = []record.Family{
	record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt,
	record.FamilyDecimal, record.FamilyNumeric, record.FamilyChar, record.FamilyVarchar, record.FamilyText,
	record.FamilyEnum, record.FamilyLabel,
}

// checkValues lets the target judge a column's chosen type, with a temporary table. The findings
// quote no value.
func (r *cutoverRun) checkValues(ctx context.Context, t CopiedTable, c *record.Column) ([]connectors.Finding, error) {
	typ, byUser := r.chosenType(t, c.Name)
	samples := slices.Contains(sampledFamilies, c.Family)
	if typ == "" || !byUser && !samples {
		return nil, nil
	}
	table := t.Table.Database + "." + t.Table.Name
	f := connectors.Finding{Code: connectors.CodeTableNotWritable, Table: table}
	column, choose := table+"."+c.Name, "Choose another type with --type or types."
	const probe = probeName
	if err := r.session.runScript(ctx, "CREATE TEMPORARY TABLE "+probe+" (v "+typ+")"); err != nil {
		f.Message = fmt.Sprintf("The target has no type %s for %s: %v.", typ, column, err)
		f.Fix = choose + " Or create the type in the target."
		return []connectors.Finding{f}, ctx.Err()
	}
	var values []string
	var err, refusal error
	if samples {
		values, err = r.sample(ctx, t, c)
	}
	for i := 0; refusal == nil && i < len(values); i += 10 { // MySQL limits the size of a statement
		refusal = r.session.runScript(ctx,
			"INSERT INTO "+probe+" VALUES ("+strings.Join(values[i:min(i+10, len(values))], "),(")+")")
	}
	if drop := r.session.runScript(ctx, "DROP TABLE "+probe); err != nil || drop != nil || refusal == nil {
		return nil, cmp.Or(err, drop)
	}
	f.Message = fmt.Sprintf("Some values of %s do not fit %s.", column, strings.TrimPrefix(typ, "pg_catalog."))
	if f.Fix = choose; !byUser {
		f.Code, f.Fix = connectors.CodeCopyDiffers, "The sink widens the column. Correct the values at the source if "+
			"the application needs this type."
	}
	return []connectors.Finding{f}, nil
}

// sample returns the values of a column that are the least likely to fit a type, as literals.
func (r *cutoverRun) sample(ctx context.Context, t CopiedTable, c *record.Column) (values []string, err error) {
	text := "CAST(CONVERT(" + r.Source.identifier(c.Name) + " USING utf8mb4) AS BINARY)"
	if r.Source.Postgres {
		text = r.Source.identifier(c.Name) + `::text COLLATE "C"`
	}
	rows, err := r.Source.texts(ctx, fmt.Sprintf(`SELECT v FROM (SELECT DISTINCT v FROM (SELECT %s AS v FROM %s LIMIT %d) a
WHERE OCTET_LENGTH(v)<=%d) b ORDER BY OCTET_LENGTH(v) DESC, v DESC LIMIT %d`,
		text, r.Source.identifier(t.Table.Database, t.Table.Name), sampleRows, sampleBytes, sampleValues))
	for _, v := range rows {
		values = append(values, r.Target.literal(strings.ToValidUTF8(strings.ReplaceAll(v[0], "\x00", "\uFFFD"), "\uFFFD")))
	}
	return values, err
}
