package cutover

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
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
	sampler := valueSampler{c.Databases, r.session, c.chosenType}
	for _, t := range c.Tables {
		for i := range t.Table.Columns {
			f, err := sampler.checkValues(ctx, t, &t.Table.Columns[i])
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
	switch why, err := r.whyTranslated(ctx, r.session.home); {
	case err != nil:
		return nil, err
	case why != "":
		return []connectors.Finding{{
			Code:    connectors.CodeCopyDiffers,
			Message: "The target cannot get the source's own schema: " + why + ".",
			Fix:     "Remove the cause, or create the objects that the cut-over lists, such as views and triggers.",
		}}, nil
	case r.Target.Postgres:
		if err := r.readSource(ctx); err != nil {
			return nil, err
		}
		return r.newRestorer().checkPostgres(ctx)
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
func (s *restorer) checkPostgres(ctx context.Context) (found []connectors.Finding, err error) {
	if err := s.readDumps(ctx); err != nil {
		return nil, err
	}
	for _, e := range s.wantedEntries() {
		if e.kind != "EXTENSION" && e.kind != "SCHEMA" || s.has[e.entryKey] {
			continue
		}
		refusal := s.session.runScript(ctx, "BEGIN; "+scriptOf(s.lacking(nil, e)))
		if err := s.session.runScript(ctx, "ROLLBACK"); err != nil {
			return found, err
		}
		if refusal != nil {
			found = append(found, connectors.Finding{
				Code:    connectors.CodeMissingPrivilege,
				Message: fmt.Sprintf("The target's user cannot create %s %s: %v.", e.object().Kind, e.tag, refusal),
				Fix:     "Have an administrator run this in the target: " + strings.TrimSpace(e.create) + s.grantFor(ctx, e),
			})
		}
	}
	rows, err := s.Source.texts(ctx, pgTables)
	copied := s.Tables.copiedNames()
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
func (s *restorer) grantFor(ctx context.Context, e *dumpEntry) string {
	var user string
	if e.kind != "SCHEMA" || s.session.conn.QueryRowContext(ctx, "SELECT current_user").Scan(&user) != nil {
		return ""
	}
	return " ALTER SCHEMA " + s.Target.identifier(e.tag) + " OWNER TO " + s.Target.identifier(user) + ";"
}
