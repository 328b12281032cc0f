package sqlsink

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var _ connectors.TargetPlanner = (*task)(nil)

// inspect returns a connected task that has changed nothing.
func inspect(ctx context.Context, config map[string]string) (*task, error) {
	t := &task{}
	tc := connectors.TaskContext{Connector: config["name"], Config: config, Logger: slog.New(slog.DiscardHandler)}
	return t, t.connect(ctx, tc)
}

// PlanTargets implements connectors.TargetPlanner, for the tables of a stream topic.
func (*task) PlanTargets(
	ctx context.Context, config map[string]string, list []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	t, err := inspect(ctx, config)
	if err != nil {
		return nil, err
	}
	defer t.Close()
	if p, ok := t.db.(*pgDatabase); ok {
		p.role = roleWanted
	}
	t.tc.Connector = "" // the copies of every connector count
	common, err := t.ownPrivileges(ctx)
	if err != nil {
		return nil, err
	}
	index, err := t.readTableIndex(ctx)
	if err != nil {
		return nil, err
	}
	plans, sources := make([]connectors.TargetPlan, len(list)), map[string]string{}
	for i, table := range list {
		plan := &plans[i]
		if err := t.planTarget(ctx, index, table, plan); err != nil {
			return nil, err
		}
		source := table.Table.Database + "." + table.Table.Name
		if other, taken := sources[plan.Name]; taken && !t.following.Merge {
			plan.Findings = append(plan.Findings, connectors.Finding{
				Table: source, Message: fmt.Sprintf("%s and %s would both be written to %s", other, source, plan.Name),
				Fix: "give each its own name with a route, or merge them with a shard column",
			})
		}
		sources[plan.Name] = source
		plan.Findings = slices.DeleteFunc(plan.Findings, func(f connectors.Finding) bool {
			if f.Table == "" && !slices.Contains(common, f) { // the first plan lists it once for all tables
				common = append(common, f)
			}
			return f.Table == ""
		})
	}
	if len(plans) > 0 {
		plans[0].Findings = append(common, plans[0].Findings...)
	}
	return plans, checkCreation(plans, common)
}

// cannotCreate begins the findings about privileges without which the sink cannot create its tables.
const cannotCreate = "The target's user may not create tables"

// checkCreation returns the missing privileges as an error if the target has no copy, and the sink cannot create one.
func checkCreation(plans []connectors.TargetPlan, missing []connectors.Finding) error {
	exists := func(p connectors.TargetPlan) bool { return p.Exists }
	prevents := func(f connectors.Finding) bool { return strings.HasPrefix(f.Message, cannotCreate) }
	if slices.ContainsFunc(plans, exists) || !slices.ContainsFunc(missing, prevents) {
		return nil
	}
	var messages, fixes []string
	for _, f := range missing {
		messages, fixes = append(messages, f.Message), append(fixes, f.Fix)
	}
	return fmt.Errorf("%s. Fix: %s", strings.Join(messages, ". "), strings.Join(fixes, " "))
}

// tableIndex saves a plan the queries for each table that does not exist yet.
type tableIndex struct {
	// names has the tables of all schemas in lower case, without the schema.
	names map[string]bool
	// checked are the schemas whose privileges for new tables the plan has.
	checked map[string]bool
}

func (t *task) readTableIndex(ctx context.Context) (tableIndex, error) {
	query := "SELECT table_name FROM information_schema.tables WHERE table_schema=DATABASE()"
	if t.postgres() {
		query = "SELECT relname::text FROM pg_class"
	}
	rows, err := t.db.texts(ctx, query)
	index := tableIndex{names: map[string]bool{}, checked: map[string]bool{}}
	for _, row := range rows {
		index.names[strings.ToLower(row[0])] = true
	}
	return index, t.failed("list tables", err)
}

// inspectTarget returns a table, or nil if it does not exist, and the privileges that the user lacks for it.
func (t *task) inspectTarget(
	ctx context.Context, index tableIndex, name, source string,
) (*target, []connectors.Finding, error) {
	schema, table := "", name
	if t.postgres() {
		schema, table = splitName(name)
	}
	if !index.names[strings.ToLower(table)] {
		if index.checked[schema] {
			return nil, nil, nil
		}
		index.checked[schema] = true
	}
	missing, err := t.tablePrivileges(ctx, name, source)
	if err != nil {
		return nil, nil, err
	}
	tgt, err := t.readTarget(ctx, name)
	if hasCode(err, "42501") { // a finding names the privilege
		err = nil
	}
	return tgt, missing, err
}

func (t *task) planTarget(
	ctx context.Context, index tableIndex, table connectors.SurveyedTable, plan *connectors.TargetPlan,
) error {
	source, dialect := table.Table.Database+"."+table.Table.Name, ""
	if table.Definition != nil {
		dialect = table.Definition.Dialect
	}
	refuse := func(err error) {
		if err != nil {
			plan.Findings = append(plan.Findings, connectors.Finding{Table: source, Message: err.Error()})
		}
	}
	plan.Name = t.streamName(table.Table, table.Topic)
	src, err := t.adaptTable(plan.Name, asDecoded(table.Table, dialect), dialect)
	if refuse(cmp.Or(err, t.dialect.checkTable(plan.Name))); len(plan.Findings) > 0 {
		return nil
	}
	var tgt *target
	if tgt, plan.Findings, err = t.inspectTarget(ctx, index, plan.Name, source); err != nil {
		return err
	}
	planned := *src
	if plan.Exists = tgt != nil; plan.Exists {
		if plan.Foreign, err = t.isForeign(ctx, plan.Name); err != nil && len(plan.Findings) == 0 {
			refuse(err)
		}
		found, err := t.hazards(ctx, tgt, source, table.Definition)
		if err != nil {
			return err
		}
		if plan.Findings = append(plan.Findings, found...); t.following.Retype {
			planned.Key = nil // the sink changes the key
		}
		_, err = t.plan(tgt, &planned)
		refuse(err)
	} else if tgt = (&target{}); t.policy.Create {
		_, err := t.createSQL(plan.Name, src, false)
		refuse(err)
	} else {
		refuse(t.errNoTable(plan.Name))
	}
	for i := range table.Table.Columns {
		plan.Columns = append(plan.Columns, t.planColumn(tgt, &table.Table.Columns[i], src, i, dialect))
	}
	return nil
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

// planColumn describes the target of a source's column, which is src.Columns[at] after adaptTable.
func (t *task) planColumn(
	tgt *target, c *record.Column, src *record.Table, at int, dialect string,
) connectors.ColumnPlan {
	inKey := slices.Contains(src.Key, at)
	typ, _ := t.dialect.typeOf(&src.Columns[at], inKey) // the table's finding has the error
	required := inKey
	if to := tgt.column(src.Columns[at].Name); to != nil {
		wide, grows := wider(t.dialect.ladder(), to.text, typ)
		if typ, required = to.text, notNull(to); grows && t.policy.Evolve {
			typ = wide
		}
	}
	plan := connectors.ColumnPlan{Name: c.Name, SourceType: c.Type, TargetType: typ}
	from, to := tables.ParseType(c.Type), tables.ParseType(typ)
	switch kind := t.dialect.ladder()[to.Base].kind; {
	case c.Name == t.following.Shard: // no loss: the source fills it with table names
	case kind == "text" && (strings.HasSuffix(from.Base, "[]") || strings.HasSuffix(from.Base, "hstore")):
		plan.Loss = "the values become JSON text"
	case t.postgres() && dialect == "postgres":
	case t.postgres() && dialect == "mysql" && timesOf(to.Base) == moments:
		if plan.Loss = "zero dates are errors"; t.replacer.zeroDates && required {
			plan.Loss = "zero dates become -infinity"
		} else if t.replacer.zeroDates {
			plan.Loss = "zero dates become NULL"
		}
	case t.postgres() && (kind == "text" && len(from.Members) == 0 || to.Base == "jsonb"):
		if plan.Loss = "NUL bytes are errors"; t.replacer.nulBytes {
			plan.Loss = "NUL bytes become U+FFFD"
		}
	case t.postgres():
	case inKey && strings.HasPrefix(to.Base, "var") && (from.N == 0 || from.N > to.N):
		plan.Loss = fmt.Sprintf("keys longer than %d are errors", to.N)
	case dialect != "postgres":
	case to.Base == "json" && strings.HasPrefix(c.Type, "jsonb"):
		plan.Loss = "MySQL may round numbers of more than 15 digits; MariaDB keeps them"
	case from.Base == "numeric" && from.N != to.N:
		plan.Loss = "NaN and numbers with more digits are errors"
	case timesOf(to.Base) == moments:
		plan.Loss = "infinity and years outside 1 to 9999 are errors"
	case kind == "float":
		plan.Loss = "NaN and infinity are errors"
	}
	return plan
}

// ownPrivileges returns the missing privileges that all tables need.
func (t *task) ownPrivileges(ctx context.Context) ([]connectors.Finding, error) {
	m, ok := t.db.(*mysqlDatabase)
	if !ok {
		return t.tablePrivileges(ctx, t.besideOffsets("millrace_reload"), "")
	}
	// MySQL checks privileges before it looks for the table. That also covers roles and patterns.
	absent := "millrace_" + rand.Text()
	var missing []string
	for _, probe := range [][2]string{
		{"SELECT", "SELECT * FROM %"},
		{"INSERT", "INSERT INTO % VALUES ()"},
		{"UPDATE", "UPDATE % SET a=1"},
		{"DELETE", "DELETE FROM %"},
		{"CREATE", "CREATE TABLE % (a int, a int)"}, // the repeated column prevents the table
		{"ALTER", "ALTER TABLE % DROP a"},
		{"DROP", "TRUNCATE %"},
		{"INDEX", "CREATE INDEX a ON % (a)"},
		{"CREATE TEMPORARY TABLES", "CREATE TEMPORARY TABLE % (a int, a int)"},
	} {
		if _, err := m.db.ExecContext(ctx, strings.ReplaceAll(probe[1], "%", absent)); hasNumber(err, 1044, 1142) {
			missing = append(missing, probe[0])
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	var user string
	if err := m.db.QueryRowContext(ctx, "SELECT CURRENT_USER()").Scan(&user); err != nil {
		return nil, t.failure("read the user", err)
	}
	q, at, list := t.dialect.quote, max(strings.LastIndexByte(user, '@'), 0), strings.Join(missing, ", ")
	f := connectors.Finding{
		Message: fmt.Sprintf("User %s lacks privileges on the target database %s: %s", user, m.conf.DBName, list),
		Fix:     fmt.Sprintf("GRANT %s ON %s.* TO %s@%s;", list, q(m.conf.DBName), q(user[:at]), q(user[at+1:])),
	}
	if slices.Contains(missing, "CREATE") {
		f.Message = cannotCreate + ". " + f.Message
	}
	return []connectors.Finding{f}, nil
}

// pgPrivileges returns for each missing privilege on a schema and a table its scope, its effect and its fix.
const pgPrivileges = `SELECT scope, what, fix FROM
	(SELECT coalesce(nullif(?, ''), current_schema(), 'public') s, ?::text t, current_database() d, current_user u) a
	LEFT JOIN pg_namespace n ON nspname = s LEFT JOIN pg_class c ON relnamespace = n.oid AND relname = t::name,
	LATERAL (VALUES
	(NOT has_database_privilege(d, 'TEMPORARY'), '', 'create temporary tables',
		format('GRANT TEMPORARY ON DATABASE %I TO %I;', d, u)),
	(n.oid IS NULL AND NOT has_database_privilege(d, 'CREATE'), '', format('create tables in a new schema %s', s),
		format('CREATE SCHEMA %I AUTHORIZATION %I;', s, u)),
	(NOT has_schema_privilege(n.oid, 'USAGE') OR c.oid IS NULL AND NOT has_schema_privilege(n.oid, 'CREATE'), '',
		format('create tables in schema %s', s), format('GRANT USAGE, CREATE ON SCHEMA %I TO %I;', s, u)),
	(NOT pg_has_role(relowner, 'USAGE'), 'table', format('alter table %s.%s', s, t),
		format('ALTER TABLE %I.%I OWNER TO %I;', s, t, u)),
	(current_setting('session_replication_role') <> 'replica' AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid
		AND tgconstrrelid <> 0), '', 'switch off the foreign keys during the copy', '')
	) checks (missing, scope, what, fix) WHERE missing`

// tablePrivileges returns the privileges that the user lacks for a table of PostgreSQL.
func (t *task) tablePrivileges(ctx context.Context, name, source string) (found []connectors.Finding, err error) {
	if !t.postgres() {
		return nil, nil
	}
	schema, table := splitName(name)
	rows, err := t.db.texts(ctx, pgPrivileges, schema, table)
	for _, row := range rows {
		f := connectors.Finding{Message: "The target's user may not " + row[1], Fix: cmp.Or(row[2], t.replicaFix())}
		if row[0] == "table" {
			f.Table = source
		}
		found = append(found, f)
	}
	return found, t.failed("read privileges", err)
}
