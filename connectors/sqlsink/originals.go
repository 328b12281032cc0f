package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

func baselineKey() configdef.Key {
	return configdef.Key{
		Name: contract.BaselineKey, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Schema",
		Rows: configdef.RowsStay,
		Doc: "Name of the record of both schemas that cutover --reverse has stored. With it, the sink follows new and " +
			"renamed tables and all changes of columns, whatever the other keys say.",
	}
}

// followMigrations applies contract.BaselineKey. The other keys of a pipeline back forbid all DDL,
// so that plans demand the original tables.
func (t *session) followMigrations() {
	if t.v.String(contract.BaselineKey) == "" {
		return
	}
	t.tc.Config = maps.Clone(t.tc.Config)
	for _, key := range []string{tables.RenameEnabled, tables.RetypeEnabled, tables.DropEnabled} {
		t.tc.Config[key] = "true"
	}
	t.migrates, t.policy.Create, t.following = true, true, tables.FollowingOf(t.tc.Config)
}

// originalTarget is the follow.Target of a pipeline back within one engine. It changes a table only
// when the source changes it. A user may have run the same migration on the target already.
type originalTarget struct {
	*streamTarget
	// others are the target's tables that had no copy at the cut-over. It is nil until they are known.
	others []string
}

// Locate keeps a new or renamed table away from a table that only the target had.
func (t *originalTarget) Locate(ctx context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	table, c, err := t.streamTarget.Locate(ctx, sample)
	if err != nil || len(t.follower.StatesOf(table)) > 0 {
		return table, c, err
	}
	if t.others == nil {
		base, err := baselineStore{t.ledger, t.tc.Config}.read(ctx)
		if base == nil {
			return table, c, err
		}
		t.others = append([]string{}, base.Others...)
	}
	if !slices.Contains(t.others, t.plainName(table)) {
		return table, c, nil
	}
	exists, err := t.HasTable(ctx, table)
	if exists {
		err = connectors.WithCode(tables.Errorf(table, "the old database has its own table %s, whose rows the new "+
			"table would replace: rename it there", table), connectors.CodeTargetHasRows, "")
	}
	return table, c, err
}

// Adopt ignores the layout of an earlier pipeline, because the application has had the table since.
func (t *originalTarget) Adopt(ctx context.Context, table, shard string) (tables.Layout, error) {
	_, err := t.streamTarget.Adopt(ctx, table, shard)
	return tables.Layout{}, err
}

// Convert skips the columns that have the source's type already.
func (t *originalTarget) Convert(ctx context.Context, table string, c follow.Conversion) (bool, error) {
	if c.Adopted {
		return false, nil
	}
	tgt, err := t.tableEditor.current(ctx, table)
	if tgt == nil {
		return false, err
	}
	c.Columns = slices.DeleteFunc(slices.Clone(c.Columns), func(at int) bool {
		to := tgt.Column(c.Table.Columns[at].Name)
		return to != nil && record.SameType(to.Text, c.Table.Columns[at].Type)
	})
	return t.streamTarget.Convert(ctx, table, c)
}

// RenameTable prefers the table of a user's migration to one that the sink has created. The source
// reloads each renamed table.
func (t *originalTarget) RenameTable(ctx context.Context, from, to string) error {
	exists, err := t.HasTable(ctx, to)
	if err != nil {
		return err
	}
	isCreated := func(s *follow.State) bool { return detailsOf(s).Created }
	if exists && slices.ContainsFunc(t.follower.StatesOf(from), isCreated) {
		return t.DropTable(ctx, from)
	}
	return t.streamTarget.RenameTable(ctx, from, to)
}

// Describe also follows a dropped NOT NULL, and names the columns that a user has removed early.
func (t *originalTarget) Describe(ctx context.Context, s *follow.State, d follow.Description) error {
	own, now := detailsOf(s), map[int]bool{}
	for _, c := range definitionOf(d.Event).Columns {
		now[c.ID] = c.NotNull
		if own.NotNull[c.ID] && !c.NotNull {
			own.relax = append(own.relax, t.names.columnName(c.Name))
		}
	}
	digest := own.Digest
	if err := t.streamTarget.Describe(ctx, s, d); err != nil {
		return err
	}
	own.Altered = own.Altered || own.NotNull != nil && own.Digest != digest
	own.NotNull, own.Created = now, own.Created || d.Created
	tgt, err := t.schema.presentTarget(ctx, s.Target)
	for _, c := range s.Layout.Columns {
		if err == nil && tgt.Column(c.Name) == nil {
			noteAbsence(s, c.Name)
		}
	}
	return err
}

var errRemovedEarly = errors.New("a migration of the target has renamed or dropped the column")

// checkAddition returns errRemovedEarly for a column that the table has had. The source's own
// migration will drop that column, or rename and reload it.
func (t *originalTarget) checkAddition(table, column string) error {
	for _, s := range t.follower.StatesOf(table) {
		for _, c := range s.Layout.Columns {
			if _, known := detailsOf(s).NotNull[c.ID]; known && c.Name == column && s.Todo.RowsFrom == "" {
				noteAbsence(s, column)
				t.tx.copies.save(s)
				return errRemovedEarly
			}
		}
	}
	return nil
}

func noteAbsence(s *follow.State, column string) {
	own, found := detailsOf(s), connectors.Finding{
		Code: connectors.CodeCopyDiffers, Table: s.Name,
		Message: fmt.Sprintf("Table %s of the old database no longer has column %s", s.Target, column),
		Fix:     "run the same migration on the new database. Otherwise add the column again",
	}
	if !slices.Contains(own.Hazards, found) {
		own.Hazards = append(own.Hazards, found)
	}
}

// plainName returns a table as schema.name. It needs findSchema.
func (l *ledger) plainName(name string) string {
	schema, table := l.syntax.Split(name)
	return cmp.Or(schema, l.current) + "." + table
}
