package mysqlcdc

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

var _ connectors.Surveyor = (*source)(nil)

// Survey implements connectors.Surveyor.
func (*source) Survey(ctx context.Context, config map[string]string) (*connectors.Survey, error) {
	s, problems := parseSettings("", config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	info, _, err := s.inspect(ctx, c) // the checks report the problems
	if err != nil {
		return nil, err
	}
	tables, err := s.tables(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := s.requireDatabase(ctx, c); err != nil {
		return nil, err
	}
	toolTables, err := s.toolTablesAmong(ctx, c, maps.Keys(tables))
	if err != nil {
		return nil, err
	}
	var notes []connectors.Finding
	for _, id := range toolTables {
		notes = append(notes, connectors.Finding{
			Code:  connectors.CodeHelperTable,
			Table: id.String(), Message: fmt.Sprintf("Table %s is left out as a part of an online schema change", id),
			Fix: "if it is an ordinary table, reload it once after the start",
		})
		delete(tables, id)
	}
	st := &stream{set: s, server: info, schema: &schema{envelope: s.EnvelopeOf(info.flavor, 0)}}
	out, err := snapshot.Survey(ctx, &snapshotConn{conn: c, s: st}, &s.Options, tables)
	if err != nil {
		return nil, err
	}
	for i := 0; info.rowImage != "" && i < len(out.Tables); i++ {
		out.Tables[i].PartialOldRows, out.Tables[i].OldRowsFix = true, "run SET GLOBAL binlog_row_image='FULL'"
	}
	checked, err := newChecker(s).run(ctx, c)
	if err != nil {
		return nil, err
	}
	out.Notes, out.ContextColumns = append(out.Notes, notes...), checked.contextColumns
	out.Findings = slices.Concat(checked.findings, out.Findings, s.checkLocks(ctx, c, info, tables))
	return out, nil
}

// requireDatabase returns an error if the config names databases, and the user sees none of them.
func (s *settings) requireDatabase(ctx context.Context, c *conn) error {
	if len(s.includedDatabases) == 0 {
		return nil
	}
	rows, err := c.query(ctx, "SELECT schema_name FROM information_schema.schemata")
	if err != nil || slices.ContainsFunc(rows, func(r []string) bool { return s.filter.Space(r[0]) }) {
		return err
	}
	return fmt.Errorf("database %s does not exist, or user %q may not read it: correct its name, or GRANT SELECT on it",
		strings.Join(s.includedDatabases, ", "), s.user)
}

// checkLocks finds the tables whose snapshot needs a lock that the user may not take.
func (s *settings) checkLocks(
	ctx context.Context, c *conn, info *serverInfo, tables map[tableID]snapshot.Listed,
) (out []connectors.Finding) {
	reader := &snapshotConn{conn: c, s: &stream{set: s, server: info, schema: &schema{}}}
	for _, id := range slices.SortedFunc(maps.Keys(tables), compareTables) {
		// The server checks the privilege before it looks for the table, so this locks nothing.
		probe := "LOCK TABLES " + tableID{id.db, "millrace privilege check"}.quoted() + " READ"
		if !tables[id].Keyless || !isRefusal(c.exec(ctx, probe)) {
			continue
		}
		if t, _ := reader.Table(ctx, id, false); t != nil && t.Key == 0 && t.Of.locks { // snapshot.Survey reports errors
			out = append(out, connectors.Finding{
				Code:    connectors.CodeMissingPrivilege,
				Table:   id.String(),
				Message: fmt.Sprintf("User %q may not lock table %s, which has no key, for its snapshot", s.user, id),
				Fix:     fmt.Sprintf("run GRANT SELECT, LOCK TABLES ON %s.* TO %s", quoteName(id.db), quoteText(s.user)),
			})
		}
	}
	return out
}
