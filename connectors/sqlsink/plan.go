package sqlsink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

var _ connectors.TargetPlanner = (*task)(nil)

// planner predicts how the sink stores the tables of a stream topic.
type planner struct {
	*session
	schema *schema
	names  *tableNamer
	// existing has the tables of all schemas in lower case, without the schema. It saves the queries
	// for each table that does not exist yet.
	existing map[string]bool
	// checked are the schemas whose privileges for new tables the plan has.
	checked map[string]bool
	// missing are the missing privileges that concern all tables.
	missing          []sqldb.Privilege
	collations       collationPlan
	postgresCollator postgresCollator
}

// PlanTargets implements connectors.TargetPlanner, for the tables of a stream topic.
func (*task) PlanTargets(
	ctx context.Context, config map[string]string, list []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	s, err := inspect(ctx, config)
	if err != nil {
		return nil, err
	}
	defer func() { _ = s.db.Close() }()
	t, err := newPlanner(ctx, s)
	if err != nil {
		return nil, err
	}
	plans, sources := make([]connectors.TargetPlan, len(list)), map[string]string{}
	for i, table := range list {
		plan, source := &plans[i], table.Table.Database+"."+table.Table.Name
		if err := t.planTarget(ctx, table, plan); err != nil {
			return nil, err
		}
		if other, taken := sources[plan.Name]; taken && !t.following.Merge {
			plan.Findings = append(plan.Findings, follow.NameConflict(other, source, plan.Name))
		}
		sources[plan.Name] = source
	}
	follow.PlanOwners(ctx, newLedger(s), config, plans)
	if len(plans) > 0 { // the first plan lists them once for all tables
		plans[0].Findings = slices.Concat(findingsOf(t.missing, ""), plans[0].Findings, t.collations.findings(),
			t.trySideTable(ctx))
	}
	return plans, t.checkCreation(plans)
}

func newPlanner(ctx context.Context, s *session) (*planner, error) {
	db, err := s.db.ForStream(ctx)
	if err != nil {
		return nil, err
	}
	s.db, s.tc.Connector = db, "" // the copies of every connector count
	t := &planner{
		session: s, schema: newSchema(s), names: newTableNamer(ctx, s),
		existing: map[string]bool{}, checked: map[string]bool{},
	}
	t.collations.collator = collator{session: s, names: t.names}
	t.postgresCollator = postgresCollator{session: s}
	if t.missing, err = db.Privileges(ctx, s.besideOffsets("millrace_reload"), true); err != nil {
		return nil, s.failure("read privileges", err)
	}
	rows, err := db.TableNames(ctx)
	for _, row := range rows {
		t.existing[strings.ToLower(row[0])] = true
	}
	return t, s.failed("list tables", err)
}

func findingsOf(missing []sqldb.Privilege, table string) (found []connectors.Finding) {
	for _, p := range missing {
		found = append(found, connectors.Finding{
			Code: connectors.CodeMissingPrivilege, Table: table, Message: p.Message, Fix: p.Fix,
		})
	}
	return found
}

// checkCreation returns the missing privileges as an error if the target has no copy, and the sink cannot create one.
func (t *planner) checkCreation(plans []connectors.TargetPlan) error {
	exists := func(p connectors.TargetPlan) bool { return p.Exists }
	prevents := func(p sqldb.Privilege) bool { return p.Creates }
	if slices.ContainsFunc(plans, exists) || !slices.ContainsFunc(t.missing, prevents) {
		return nil
	}
	var messages, fixes []string
	for _, p := range t.missing {
		messages, fixes = append(messages, p.Message), append(fixes, p.Fix)
	}
	err := fmt.Errorf("%s. Fix: %s", strings.Join(messages, ". "), strings.Join(fixes, " "))
	return connectors.WithCode(err, connectors.CodeMissingPrivilege, "")
}

// inspectTarget returns a table, or nil if it does not exist, and the privileges that the user
// lacks for only that table.
func (t *planner) inspectTarget(ctx context.Context, name string) (tgt *sqldb.Table, own []sqldb.Privilege, err error) {
	if schema, table := t.dialect.Split(name); !t.existing[strings.ToLower(table)] {
		if t.checked[schema] {
			return nil, nil, nil
		}
		t.checked[schema] = true
	}
	missing, err := t.db.Privileges(ctx, name, false)
	if err != nil {
		return nil, nil, t.failure("read privileges", err)
	}
	ofTable := func(p sqldb.Privilege) bool { return p.OfTable }
	if t.choices.installed != nil && slices.ContainsFunc(missing, ofTable) {
		grants, err := installedPrivileges(ctx, t.session, name)
		if err != nil {
			return nil, nil, err
		}
		missing = append(slices.DeleteFunc(missing, ofTable), grants...)
	}
	for _, p := range missing {
		if p.OfTable {
			own = append(own, p)
		} else if !slices.Contains(t.missing, p) {
			t.missing = append(t.missing, p)
		}
	}
	if tgt, err = t.schema.readTarget(ctx, name); t.db.CauseOf(err) == sqldb.Denied { // a finding names the privilege
		err = nil
	}
	return tgt, own, err
}

func (t *planner) planTarget(ctx context.Context, table connectors.SurveyedTable, plan *connectors.TargetPlan) error {
	source, dialect := table.Table.Database+"."+table.Table.Name, ""
	if table.Definition != nil {
		dialect = table.Definition.Dialect
	}
	refuse := func(err error) {
		if err != nil {
			code, _ := connectors.CodeOf(err)
			plan.Findings = append(plan.Findings, connectors.Finding{
				Code: cmp.Or(code, connectors.CodeTableNotWritable), Table: source, Message: configdef.PipelineText(err),
				Mentions: configdef.MentionsOf(err),
			})
		}
	}
	plan.Name, t.collations.definition = t.names.streamName(table.Table, table.Topic), table.Definition
	src, err := t.names.adaptTable(plan.Name, asDecoded(table.Table, dialect), dialect)
	if refuse(cmp.Or(err, t.dialect.CheckTable(plan.Name))); len(plan.Findings) > 0 {
		return nil
	}
	tgt, missing, err := t.inspectTarget(ctx, plan.Name)
	if plan.Findings = findingsOf(missing, source); err != nil {
		return err
	}
	if plan.Exists = tgt != nil; plan.Exists {
		if plan.Foreign, err = t.schema.isForeign(ctx, plan.Name); err != nil && len(missing)+len(t.missing) == 0 {
			refuse(err)
		}
		found, err := t.schema.hazards(ctx, tgt, source)
		if err != nil {
			return err
		}
		plan.Findings = append(plan.Findings, found...)
		refuse(t.checkExisting(ctx, tgt, src))
		// An application has chosen the collations of an installed schema, and MySQL checks each row there.
		if t.choices.installed == nil || t.choices.postgres {
			refuse(t.schema.checkKeyCollations(tgt, src, t.collations.declared()))
		}
	} else if tgt = (&sqldb.Table{}); t.policy.Create {
		_, err := t.schema.createSQL(plan.Name, src, false)
		refuse(cmp.Or(err, t.checkRowSize(ctx, plan.Name, src)))
	} else {
		refuse(t.schema.errNoTable(plan.Name))
	}
	for i := range table.Table.Columns {
		plan.Columns = append(plan.Columns, t.planColumn(tgt, &table.Table.Columns[i], src, i, dialect))
	}
	if err := t.postgresCollator.planCitext(ctx, src, plan); err != nil {
		return err
	}
	return t.collations.add(ctx, table, src, tgt)
}

// checkRowSize refuses a new table with more long columns than MySQL creates. It reserves 41 bytes
// of a page for each; MariaDB needs only half of that.
func (t *planner) checkRowSize(ctx context.Context, name string, src *record.Table) error {
	const longColumnsMax = 197
	long := 0
	for i := range src.Columns {
		typ, _ := t.dialect.TypeOf(&src.Columns[i], false) // createSQL has the error
		if typ = t.dialect.OutOfRow(typ); strings.HasSuffix(typ, "text") || strings.HasSuffix(typ, "blob") || typ == "json" {
			long++
		}
	}
	if t.traits.StrictValues || long <= longColumnsMax {
		return nil
	}
	rows, err := t.db.Texts(ctx, "SELECT '' FROM DUAL WHERE VERSION() NOT LIKE '%MariaDB%' AND @@innodb_strict_mode "+
		"AND @@innodb_page_size<=16384")
	if len(rows) == 0 {
		return t.failed("read the server's settings", err)
	}
	return fmt.Errorf("table %s needs %d columns of long texts or bytes, but MySQL creates only %d: leave some out, or "+
		"set innodb_strict_mode=OFF on the server", name, long, longColumnsMax)
}

// checkExisting returns why an existing table cannot take the source's rows.
func (t *planner) checkExisting(ctx context.Context, tgt *sqldb.Table, src *record.Table) error {
	if err := t.choices.installed.checkColumns(tgt, src); err != nil {
		return err
	}
	planned := *src
	if designed, _ := t.schema.isDesigned(ctx, tgt); designed { // a finding names a missing privilege
		if err := t.schema.checkKeyOf(ctx, tgt, src); err != nil {
			return connectors.WithCode(err, connectors.CodeTableUnsuitable, "")
		}
		for _, to := range tgt.Columns {
			fills := func(from record.Column) bool { return strings.EqualFold(from.Name, to.Name) }
			if to.Required && !slices.ContainsFunc(src.Columns, fills) {
				return connectors.WithCode(fmt.Errorf("table %s requires column %s, which the source lacks: give it a "+
					"default, or allow NULL", tgt.Name, to.Name), connectors.CodeTableUnsuitable, "")
			}
		}
	} else if t.following.Retype {
		planned.Key = nil // the sink changes the key
	}
	_, err := t.schema.plan(tgt, &planned)
	return err
}

// asDecoded returns a source's table as the sink gets it in records.
func asDecoded(src *record.Table, dialect string) *record.Table {
	out := *src
	if out.Columns = slices.Clone(src.Columns); !src.HasKey() {
		out.Key = src.RecordKey()
	}
	for i := range out.Columns {
		if dialect == "postgres" && out.Columns[i].Type == "text" {
			out.Columns[i].Type = tables.UnboundedText
		}
	}
	return &out
}

// keepsType reports whether a new column gets its source's own type, at the latest by the cut-over.
// adapted is the column after adaptTable.
func (t *planner) keepsType(c, adapted *record.Column, dialect string) bool {
	chosen := tables.Chosen(adapted)
	return t.choices.application && t.choices.postgres && dialect == "postgres" && t.following.Shard == "" &&
		(chosen == "" || chosen == c.Type)
}

// planColumn describes the target of a source's column, which is src.Columns[at] after adaptTable.
func (t *planner) planColumn(
	tgt *sqldb.Table, c *record.Column, src *record.Table, at int, dialect string,
) connectors.ColumnPlan {
	inKey := slices.Contains(src.Key, at)
	typ, _ := t.dialect.TypeOf(&src.Columns[at], inKey) // the table's finding has the error
	if to := tgt.Column(src.Columns[at].Name); to != nil {
		wide, grows := sqldb.Wider(t.traits, to.Text, typ)
		if typ = to.Text; grows && t.policy.Evolve {
			typ = wide
		}
	} else if t.choices.installed.omits(src.Database, src.Name, c.Name) {
		return connectors.ColumnPlan{Name: c.Name, SourceType: c.Type, Loss: "the installed table lacks the column"}
	} else if t.keepsType(c, &src.Columns[at], dialect) {
		return connectors.ColumnPlan{Name: c.Name, SourceType: c.Type, TargetType: c.Type}
	}
	return connectors.ColumnPlan{Name: c.Name, SourceType: c.Type, TargetType: typ, Limits: t.db.Limits(typ)}
}
