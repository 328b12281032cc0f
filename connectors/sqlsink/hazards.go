package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// replicaRole says whether a session of PostgreSQL has session_replication_role=replica, which switches off foreign
// keys and ordinary triggers.
type replicaRole uint8

const (
	roleUnwanted replicaRole = iota
	roleWanted
	roleGranted
	roleDenied
)

// askForRole sets the role if it is wanted. The connection is in no transaction.
func (p *pgDatabase) askForRole(ctx context.Context) error {
	if p.role != roleWanted {
		return nil
	}
	_, err := p.conn.Exec(ctx, "SET session_replication_role=replica")
	switch {
	case err == nil:
		p.role = roleGranted
	case p.judge(err) == passing:
		return err
	default:
		p.role = roleDenied
	}
	return nil
}

// checksForeignKeys reports whether the target's foreign keys apply to the rows of a stream topic.
func (t *task) checksForeignKeys() bool {
	p, ok := t.db.(*pgDatabase)
	return ok && p.role != roleGranted
}

func (t *task) replicaFix() string {
	p, ok := t.db.(*pgDatabase)
	if !ok {
		return "drop the foreign key"
	}
	return "GRANT SET ON PARAMETER session_replication_role TO " + t.dialect.column(p.keys.user) +
		"; -- before PostgreSQL 15, the user must be a superuser"
}

// checkDeletes refuses deletes that the target would pass on to other tables. A changed key and a reload also delete
// rows, whose children must stay.
func (s *stream) checkDeletes(ctx context.Context, table string) error {
	if !s.checksForeignKeys() {
		return nil
	}
	if err := s.look(ctx); err != nil || !s.parents[strings.ToLower(table)] || !s.checksForeignKeys() {
		return err
	}
	return fmt.Errorf("a delete from table %s would cascade in the target, and the sink may not switch that off: %s",
		table, s.replicaFix())
}

// hazards returns the properties of an existing table that can make it differ from its source without an error.
func (t *task) hazards(
	ctx context.Context, tgt *target, source string, def *connectors.TableDefinition,
) ([]connectors.Finding, error) {
	var found []connectors.Finding
	report := func(fix, format string, args ...any) {
		found = append(found, connectors.Finding{Table: source, Message: fmt.Sprintf(format, args...), Fix: fix})
	}
	name, query := tgt.name, "SELECT trigger_name FROM information_schema.triggers WHERE "+
		"event_object_schema=DATABASE() AND event_object_table=? ORDER BY 1"
	if t.postgres() {
		if !t.checksForeignKeys() {
			return nil, nil
		}
		name, query = t.dialect.quote(name), "SELECT tgname::text FROM pg_trigger WHERE NOT tgisinternal AND "+
			"tgenabled='O' AND tgrelid=to_regclass(?) ORDER BY 1"
	}
	triggers, err := t.db.texts(ctx, query, name)
	for _, row := range triggers {
		fix := "DROP TRIGGER " + t.dialect.column(row[0]) + ";"
		if t.postgres() {
			fix = t.replicaFix()
		}
		report(fix, "Trigger %s of table %s runs for the copied rows, and may change them. A table that is loaded "+
			"already needs a reload after the fix", row[0], tgt.name)
	}
	folds := func(c column) bool {
		return c.key && c.kind == "text" && strings.Contains(c.attributes, "_ci ") && distinguishesCase(def, c.name)
	}
	if at := slices.IndexFunc(tgt.read, folds); at >= 0 {
		c := tgt.read[at]
		report(fmt.Sprintf("ALTER TABLE %s MODIFY %s %s COLLATE utf8mb4_bin NOT NULL;", t.dialect.quote(tgt.name),
			t.dialect.column(c.name), c.text), "The collation of column %s of table %s ignores case, so rows with "+
			"distinct keys may replace each other", c.name, tgt.name)
	}
	return found, t.failed("read triggers of "+tgt.name, err)
}

// distinguishesCase reports whether a key column of the source can have values that differ only in case. A MySQL
// source declares a collation only for such columns.
func distinguishesCase(def *connectors.TableDefinition, name string) bool {
	if def == nil || def.Dialect != "mysql" {
		return true
	}
	return slices.ContainsFunc(def.Columns, func(c connectors.ColumnDefinition) bool {
		base, _, _ := strings.Cut(c.Type, "(")
		return strings.EqualFold(c.Name, name) &&
			(strings.Contains(c.Type, " COLLATE ") || strings.HasSuffix(base, "binary") || strings.HasSuffix(base, "blob"))
	})
}
