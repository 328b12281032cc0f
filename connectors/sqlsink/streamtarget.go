package sqlsink

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// streamTarget is the follow.Target of stream topics.
type streamTarget struct {
	*tableEditor
	*ledger
	tx               *streamTx
	changes          *changeSet
	names            *tableNamer
	replacer         *replacer
	follower         *follow.Follower
	collator         collator
	postgresCollator postgresCollator
}

var _ interface {
	follow.Target
	follow.Adapter
	follow.Describer
	follow.Adopter
	follow.Mover
	follow.SideTables
} = (*streamTarget)(nil)

// streamRunner is the eventRunner of stream topics.
type streamRunner struct {
	*streamTx
	writer *writer
}

func (r streamRunner) checkDeletes(ctx context.Context, table string) error {
	return r.writer.checkDeletes(ctx, table)
}

func newStreamTarget(tx *streamTx, changes *changeSet, names *tableNamer, w *writer) *streamTarget {
	t := &streamTarget{ledger: newLedger(tx.session), tx: tx, changes: changes, names: names}
	t.tableEditor = &tableEditor{session: tx.session, schema: tx.schema, run: streamRunner{tx, w}}
	t.collator = collator{session: tx.session, names: names}
	t.postgresCollator = postgresCollator{session: tx.session}
	t.differ = func(table, why string) {
		for _, s := range t.follower.StatesOf(table) {
			tx.copies.differ(s, why)
		}
	}
	return t
}

// Locate implements follow.Target.
func (t *streamTarget) Locate(_ context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	c, err := t.changes.readSample(sample)
	if err != nil {
		return "", nil, err
	}
	return t.names.streamName(c.Table, sample.Topic), c, nil
}

// TableOf implements follow.Forecaster.
func (t *streamTarget) TableOf(r *record.Record) string {
	c, _ := t.changes.readChange(r) // takeBatch reports the error
	if c == nil {
		return ""
	}
	return t.names.streamName(c.Table, r.Topic)
}

// ExpectTables implements follow.Forecaster.
func (t *streamTarget) ExpectTables(ctx context.Context, names []string) error {
	return t.schema.expect(ctx, names)
}

func definitionOf(e *connectors.TableEvent) *connectors.TableDefinition {
	return cmp.Or(e.Definition, &connectors.TableDefinition{})
}

// Adapt implements follow.Adapter.
func (t *streamTarget) Adapt(
	s *follow.State, e *connectors.TableEvent, table string, c *record.ChangeEvent,
) (*record.Table, tables.Layout, error) {
	def := definitionOf(e)
	t.collator.definition = def
	src, err := t.names.adaptTable(table, c.Table, def.Dialect)
	if err != nil {
		return nil, tables.Layout{}, err
	}
	src.Key = t.names.declaredOrder(src, def)
	layout := tables.LayoutOf(c.Table, def)
	for i := range layout.Columns {
		layout.Columns[i].Name = src.Columns[i].Name
		if tables.Chosen(&src.Columns[i]) != "" { // another choice then converts the column
			layout.Columns[i].Type = src.Columns[i].Type
		}
		if t.choices.installed.omits(src.Database, src.Name, c.Table.Columns[i].Name) {
			layout.Columns[i].Type = "" // only a column with a type must exist
		}
	}
	if layout.Key = t.names.columnNames(layout.Key); !src.HasKey() {
		layout.Key = nil
	}
	d := detailsOf(s)
	d.KeyCollations = t.collator.declared()
	maps.DeleteFunc(d.KeyCollations, func(name, _ string) bool { return !slices.Contains(src.Key, columnAt(src, name)) })
	// Before a reload, a user may have dropped the table to get a new one.
	if e.Kind == connectors.TableReloadBegun || len(d.Hazards) > 0 || d.Digest != t.digest(table, e, layout) {
		delete(t.schema.tables, table)
		delete(t.schema.tables, s.Target)
	}
	return src, layout, nil
}

// digest identifies a description. Its form is stored.
func (t *streamTarget) digest(table string, e *connectors.TableEvent, layout tables.Layout) string {
	text, _ := json.Marshal([]any{table, e.Name, e.Origin, layout, definitionOf(e), t.following})
	return sqldb.ShortHash(string(text))
}

// Inspect implements follow.Target.
func (t *streamTarget) Inspect(ctx context.Context, table string) (found follow.Copy, err error) {
	if err := t.tx.copies.checkOwner(ctx, table); err != nil {
		return found, err
	}
	tgt, err := t.schema.cachedTarget(ctx, table)
	if tgt == nil {
		return found, err
	}
	found = follow.Copy{Exists: true, Columns: tgt.Names, Keyless: len(tgt.Key) == 0}
	found.HasRows, err = t.HasRows(ctx, table, follow.Shard{})
	defined := func(s *follow.State) bool { return len(s.Layout.Columns) > 0 }
	if err == nil && !slices.ContainsFunc(t.follower.StatesOf(table), defined) {
		found.Designed, err = t.schema.isDesigned(ctx, tgt)
	}
	return found, err
}

// Adopt implements follow.Adopter.
func (t *streamTarget) Adopt(ctx context.Context, table, shard string) (tables.Layout, error) {
	if err := t.tx.begin(ctx); err != nil {
		return tables.Layout{}, err
	}
	return t.tx.copies.adopt(ctx, t.tx.tx, table, shard)
}

// Describe implements follow.Describer. It follows NOT NULL, unique indexes and foreign keys.
func (t *streamTarget) Describe(ctx context.Context, s *follow.State, d follow.Description) error {
	own, def, digest := detailsOf(s), definitionOf(d.Event), t.digest(s.Target, d.Event, d.Layout)
	if err := (expressionFollower{t, s, d.Event}).follow(ctx, own.Digest != "" && own.Digest != digest); err != nil {
		return err
	}
	isSettled := len(own.Hazards)+len(own.Answers) == 0 && own.FollowsCollations == own.KeyFollowsCollations
	withRules := t.withDeclaredRules(d.Table, def)
	rulesDigest := t.postgresCollator.textRulesDigest(withRules)
	if own.Digest == digest && own.RulesDigest == rulesDigest && isSettled && !d.Created {
		return nil
	}
	nullable := slices.Concat(s.Layout.Kept, own.relax)
	for _, c := range def.Columns {
		if name := t.names.columnName(c.Name); !c.NotNull && t.policy.Evolve {
			nullable = append(nullable, cmp.Or(s.Aliases[name], name))
		}
	}
	if err := t.relax(ctx, s.Target, nullable...); err != nil {
		return err
	}
	if err := t.followCollations(ctx, s, d.Table); err != nil {
		return err
	}
	if err := t.followTextRules(ctx, s, withRules); err != nil {
		return err
	}
	own.RulesDigest = rulesDigest
	earlier := own.Hazards
	own.relax, own.Hazards, own.Unique, own.Dialect = nil, nil, nil, def.Dialect
	for _, index := range def.Indexes {
		if index.Unique && !index.Primary && index.SQL == "" {
			own.Unique = append(own.Unique, t.names.columnNames(index.Columns))
		}
	}
	tgt, err := t.schema.presentTarget(ctx, s.Target)
	if err == nil && isPostgres(t.dialect) {
		err = t.schema.checkKeyCollations(tgt, withRules, t.collator.declared())
	}
	if err == nil && !d.Created {
		own.Hazards, err = t.schema.hazards(ctx, tgt, s.Name)
	}
	if err == nil {
		err = t.defineCascades(ctx, s, d)
	}
	if err == nil && !d.Created {
		t.keepEffects(s, earlier)
	}
	own.Digest = digest
	return err
}

// hazardEffects says why a copy may still be wrong after a hazard has gone.
var hazardEffects = map[connectors.Code]string{
	connectors.CodeTargetTrigger:      "a trigger has run for its rows",
	connectors.CodeCollationFoldsKeys: "its key has ignored case",
	connectors.CodeCascadeNotFollowed: "it has not followed the changes of a foreign key",
}

// keepEffects marks a copy as wrong if one of its earlier hazards has gone. Only a complete
// reload removes the mark.
func (t *streamTarget) keepEffects(s *follow.State, earlier []connectors.Finding) {
	for _, hazard := range earlier {
		same := func(f connectors.Finding) bool { return f.Code == hazard.Code }
		if why := hazardEffects[hazard.Code]; why != "" && !slices.ContainsFunc(detailsOf(s).Hazards, same) {
			t.tx.copies.differ(s, why)
		}
	}
}

// defineCascades stores a table's unlogged foreign keys, and indexes their columns.
func (t *streamTarget) defineCascades(ctx context.Context, s *follow.State, d follow.Description) error {
	own := detailsOf(s)
	own.Cascades = nil
	for _, fk := range definitionOf(d.Event).ForeignKeys {
		if !fk.Unlogged || !passesOn(fk.OnDelete) && !passesOn(fk.OnUpdate) {
			continue
		}
		fk.Columns, fk.ParentColumns = t.names.columnNames(fk.Columns), t.names.columnNames(fk.ParentColumns)
		lacks := slices.ContainsFunc(fk.Columns, func(name string) bool { return columnAt(d.Table, name) < 0 })
		if lacks || t.following.Shape != tables.Mirror || t.following.Merge {
			own.Hazards = append(own.Hazards, connectors.Finding{
				Code: connectors.CodeCascadeNotFollowed, Table: s.Name,
				Message: fmt.Sprintf("Table %s misses the changes that its foreign key %s makes, because it is not a "+
					"plain mirror of its source", s.Target, fk.Name),
			}.WithFix("set %s=reload in the source", configdef.Ref("cascade.mode")))
			continue
		}
		if own.Cascades = append(own.Cascades, fk); t.policy.Evolve {
			if err := t.indexColumns(ctx, s.Target, fk.Columns); err != nil {
				return err
			}
		}
	}
	return nil
}

// indexColumns creates an index, unless one begins with the first column. Cascades work without it, slowly.
func (t *streamTarget) indexColumns(ctx context.Context, table string, columns []string) error {
	if indexed, err := t.db.Indexed(ctx, table, columns[0]); err != nil || indexed {
		return t.failed("read indexes of "+table, err)
	}
	err := t.schema.define(ctx, "CREATE INDEX millrace_fk_"+sqldb.ShortHash(rand.Text())+" ON "+t.dialect.Quote(table)+
		" ("+sqldb.ColumnList(t.dialect, columns)+")")
	if err = t.failed("index "+table, err); err != nil && lasts(err) {
		t.tc.Logger.Warn("cascades will read the whole table", "table", table, "err", err)
		return nil
	}
	return err
}

// HasDependents implements follow.Mover.
func (t *streamTarget) HasDependents(ctx context.Context, table string) (bool, error) {
	has, err := t.db.HasDependents(ctx, table)
	return has, t.failed("read the objects that depend on "+table, err)
}

// MoveRows implements follow.Mover.
func (t *streamTarget) MoveRows(ctx context.Context, from, to string) error {
	old, errOld := t.schema.presentTarget(ctx, from)
	tgt, err := t.schema.presentTarget(ctx, to)
	if err := cmp.Or(errOld, err); err != nil {
		return err
	}
	var columns, values []string
	for _, name := range old.Names {
		if c := tgt.Column(name); c != nil && !c.Generated {
			value := t.dialect.Column(name)
			if c.Text != old.Column(name).Text {
				value = t.dialect.Cast(value, c)
			}
			columns, values = append(columns, c.Name), append(values, value)
		}
	}
	if err = t.Clear(ctx, to); err == nil {
		_, err = t.tx.exec(ctx, to, t.sql.insertInto(to, columns)+" SELECT "+strings.Join(values, ",")+" FROM "+
			t.dialect.Quote(from))
	}
	return err
}

func (t *streamTarget) sideOf(s *follow.State) sideTable {
	return sideTable{t.tableEditor, s, t.sideTableOf(detailsOf(s))}
}

// CreateSide implements follow.SideTables.
func (t *streamTarget) CreateSide(ctx context.Context, s *follow.State, src *record.Table, r follow.Reload) error {
	return t.sideOf(s).create(ctx, src, r.Side)
}

// ConvertSide implements follow.SideTables.
func (t *streamTarget) ConvertSide(ctx context.Context, s *follow.State, c follow.Conversion) (bool, error) {
	return t.sideOf(s).convert(ctx, c)
}

// ApplySide implements follow.SideTables.
func (t *streamTarget) ApplySide(
	ctx context.Context, s *follow.State, src *record.Table, rows follow.Stale,
) (bool, error) {
	return t.sideOf(s).apply(ctx, src, rows)
}

// DropSide implements follow.SideTables.
func (t *streamTarget) DropSide(ctx context.Context, s *follow.State) error {
	return t.DropTable(ctx, t.sideOf(s).name)
}
