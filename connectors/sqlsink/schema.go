package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// schema knows the target's tables. It creates them, and adds and widens columns for rows.
type schema struct {
	*session
	counts  *counters
	tables  map[string]*sqldb.Table
	rounder *tables.Rounder
	left    tables.Left
	// changed is told of a table whose columns differ from those that were read before.
	changed func(table string)
	// beforeDDL and follower are nil unless the task reads stream topics.
	beforeDDL func(ctx context.Context) error
	follower  *follow.Follower
	// original is nil unless the sink follows migrations.
	original *originalTarget
	// collations are set while a table event creates a table.
	collations tableCollations
}

func newSchema(s *session) *schema {
	return &schema{
		session: s, counts: &counters{}, tables: map[string]*sqldb.Table{}, changed: func(string) {},
		rounder: tables.NewRounder(s.v), left: tables.Left{Logger: s.tc.Logger},
	}
}

// target finds the table, or creates it.
func (t *schema) target(ctx context.Context, name string, src *record.Table) (*sqldb.Table, error) {
	tgt := t.tables[name]
	if tgt != nil && time.Since(tgt.Seen) < lookAge {
		return tgt, nil
	}
	if tgt == nil {
		tgt = &sqldb.Table{Name: name}
	}
	if err := t.columns(ctx, tgt); err != nil {
		return nil, err
	}
	if len(tgt.Columns) == 0 {
		if !t.policy.Create {
			return nil, t.errNoTable(name)
		}
		if err := t.create(ctx, name, src); err != nil {
			return nil, err
		}
		t.tc.Logger.Info("created table", "table", name)
		if err := t.columns(ctx, tgt); err != nil {
			return nil, err
		}
	}
	t.tables[name] = tgt
	return tgt, nil
}

func (t *schema) errNoTable(name string) error {
	if t.choices.installed != nil {
		return errNotInstalled(name)
	}
	return tables.WithEvolutionAdvice(fmt.Errorf("table %s does not exist at %s: create it", name, t.connector.Shown()))
}

// create makes a table with the source's columns and key; where the server does not take it, one whose columns need
// less room.
func (t *schema) create(ctx context.Context, name string, src *record.Table) error {
	q, err := t.createSQL(name, src, false)
	if err != nil {
		return err
	}
	err = t.defineInSchema(ctx, name, q)
	if err == nil || t.db.Unfit(err) == "" {
		return t.failed("create table "+name, err)
	}
	if tight, terr := t.createSQL(name, src, true); terr == nil && tight != q {
		if terr = t.defineInSchema(ctx, name, tight); terr == nil || t.db.Unfit(terr) == "" {
			return t.failed("create table "+name, terr)
		}
	}
	if t.db.CauseOf(err) == sqldb.RowTooLarge { // many short texts exceed a page of InnoDB, too
		if q, terr := t.createSQL(name, t.withLongTexts(src), true); terr == nil && t.define(ctx, q) == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot create table %s: %s: %w", name, t.db.Unfit(err), err)
}

// createSQL makes the statement for a table with the source's columns and key. tight: its texts need less room.
func (t *schema) createSQL(name string, src *record.Table, tight bool) (string, error) {
	if err := t.dialect.CheckColumns(src); err != nil {
		return "", err
	}
	var columns, key []string
	for i := range src.Columns {
		c := &src.Columns[i]
		inKey := slices.Contains(src.Key, i)
		if c.Untyped && !inKey {
			continue // it is added with its first value
		}
		typ, err := t.dialect.TypeOf(c, inKey)
		if err != nil {
			return "", err
		}
		if tight {
			typ = t.dialect.Tight(typ, keyed(src, i))
		}
		null := " NULL DEFAULT NULL"
		if inKey {
			null = " NOT NULL"
		}
		columns = append(columns, t.dialect.Column(c.Name)+" "+typ+t.collations.clause(c.Name, typ)+null)
	}
	for _, at := range src.Key {
		key = append(key, t.dialect.Column(src.Columns[at].Name))
	}
	if len(key) == 0 {
		columns = append(columns, t.db.RowKeyColumns()...)
	}
	return t.dialect.CreateTable(name, columns, key), nil
}

// owns returns the shape of a tombstone's key as that of a table's key, nil where they differ or
// there is no such table.
func (t *schema) owns(ctx context.Context, name string, src *record.Table) (*record.Table, error) {
	tgt := t.tables[name]
	if tgt == nil {
		tgt = &sqldb.Table{Name: name}
		if err := t.columns(ctx, tgt); err != nil {
			return nil, err
		}
		if len(tgt.Columns) == 0 {
			return nil, nil // nothing was ever written
		}
		t.tables[name] = tgt
	}
	names := make([]string, len(src.Columns))
	for i := range src.Columns {
		names[i] = strings.ToLower(src.Columns[i].Name)
	}
	slices.Sort(names)
	if !slices.Equal(names, tgt.Key) {
		return nil, nil
	}
	if tgt.Tombstone == nil || tgt.Tombstone.Of != src {
		own := *src
		own.Key, own.MessageKey = src.MessageKey, nil
		tgt.Tombstone = &sqldb.Owned{Of: src, Table: &own}
	}
	return tgt.Tombstone.Table, nil
}

// columns reads the table's columns anew. What is known of them stays when they are as they were.
func (t *schema) columns(ctx context.Context, tgt *sqldb.Table) error {
	if err := t.dialect.CheckTable(tgt.Name); err != nil {
		return err
	}
	list, err := t.db.Columns(ctx, tgt.Name)
	if err != nil {
		return t.failure("read columns of "+tgt.Name, err)
	}
	t.setColumns(tgt, list)
	return nil
}

// expect reads together the columns of those tables that their next use would read one by one.
func (t *schema) expect(ctx context.Context, names []string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		tgt := t.tables[name]
		return tgt != nil && time.Since(tgt.Seen) < lookAge-expectAhead || t.dialect.CheckTable(name) != nil
	})
	if len(names) == 0 {
		return nil
	}
	found, err := t.db.ColumnsOfAll(ctx, names)
	if err != nil {
		return connectors.Retriable(t.failure("read the columns of tables", err)) // it is no table's error
	}
	for name, list := range found {
		if t.tables[name] == nil {
			t.tables[name] = &sqldb.Table{Name: name}
		}
		t.setColumns(t.tables[name], list)
	}
	return nil
}

// expectAhead keeps the columns of a batch's tables from expiring while the batch is read.
const expectAhead = 10 * time.Second

func (t *schema) setColumns(tgt *sqldb.Table, list []sqldb.Column) {
	tgt.Seen = time.Now()
	if len(list) == 0 { // the table does not exist, so its next use must look for it again
		tgt.Seen = time.Time{}
	}
	if tgt.Shapes != nil && slices.EqualFunc(list, tgt.Columns, sqldb.Column.Same) {
		return
	}
	t.changed(tgt.Name)
	tgt.Columns, tgt.Names, tgt.Key = list, nil, nil
	tgt.Shapes, tgt.Parts = map[*record.Table]*sqldb.Shape{}, map[sqldb.Part]*sqldb.Shape{}
	for i := range list {
		c := &list[i]
		c.Type = tables.ParseType(c.Text)
		c.Kind, c.Times = t.traits.Ladder[c.Type.Base].Kind, sqldb.TimesOf(c.Type.Base)
		c.Precision, c.BytesMax = sqldb.PrecisionOf(t.traits, c), t.traits.BytesMax[c.Type.Base]
		c.Limits = t.db.Limits(c.Text)
		if c.IsJSON {
			c.Limits = t.db.Limits("json")
		}
		tgt.Names = append(tgt.Names, c.Name)
		if c.Key {
			tgt.Key = append(tgt.Key, strings.ToLower(c.Name))
		}
	}
	slices.Sort(tgt.Key)
}

// checkKey makes sure that rows which are written by their key find the one that is there, and no other one.
func (t *schema) checkKey(ctx context.Context, tgt *sqldb.Table, keys []sqldb.Field) error {
	if t.mode != sqldb.DoUpsert || len(keys) == 0 {
		return nil
	}
	columns, lower := make([]string, len(keys)), make([]string, len(keys))
	for i, f := range keys {
		columns[i], lower[i] = f.To.Name, strings.ToLower(f.To.Name)
	}
	if slices.Sort(lower); slices.Equal(lower, tgt.Key) && !keys[0].To.Loose {
		return nil
	}
	there, err := t.db.Unique(ctx, tgt.Name, columns)
	if err != nil {
		return t.failure("read indexes of "+tgt.Name, err)
	}
	if !there {
		return configdef.Errorf("table %s has no primary key or unique index on the source's key (%s), which upserts "+
			"need: create one that is neither partial nor deferrable, or use %s=insert. If the source has changed its "+
			"primary key, change this table's key (%s) in the same way", tgt.Name, strings.Join(columns, ", "),
			configdef.Ref("insert.mode"), strings.Join(tgt.Key, ", "))
	}
	return nil
}

// unchanged fails when somebody has changed one of the tables since its columns were read: then it
// may be for that that its rows were refused.
func (t *schema) unchanged(ctx context.Context, refusing []*sqldb.Table) error {
	for _, tgt := range refusing {
		had := tgt.Columns
		if err := t.columns(ctx, tgt); err != nil {
			return err
		}
		if !slices.EqualFunc(had, tgt.Columns, sqldb.Column.Same) {
			return connectors.Retriable(&serverError{
				sqldb.Outdated,
				fmt.Errorf("table %s has changed; the sink writes its rows again", tgt.Name),
			})
		}
	}
	return nil
}

// keyed returns src if one of its columns is in the key, and nil otherwise.
func keyed(src *record.Table, column int) *record.Table {
	if slices.Contains(src.Key, column) {
		return src
	}
	return nil
}

// withLongTexts gives the texts outside the key types that the server can store outside the row.
func (t *schema) withLongTexts(src *record.Table) *record.Table {
	out := *src
	out.Columns = slices.Clone(src.Columns)
	for i := range out.Columns {
		typ, _ := t.dialect.TypeOf(&out.Columns[i], false)
		if long := t.dialect.OutOfRow(typ); long != typ && !slices.Contains(src.Key, i) {
			out.Columns[i].Type = long
		}
	}
	return &out
}

// readTarget reads a table's columns. It returns nil if the table does not exist.
func (t *schema) readTarget(ctx context.Context, name string) (*sqldb.Table, error) {
	tgt := t.tables[name]
	if tgt == nil {
		tgt = &sqldb.Table{Name: name}
	}
	if err := t.columns(ctx, tgt); err != nil || len(tgt.Columns) == 0 {
		delete(t.tables, name)
		return nil, err
	}
	t.tables[name] = tgt
	return tgt, nil
}

// cachedTarget is readTarget, unless the columns were read recently.
func (t *schema) cachedTarget(ctx context.Context, name string) (*sqldb.Table, error) {
	if tgt := t.tables[name]; tgt != nil && time.Since(tgt.Seen) < lookAge {
		return tgt, nil
	}
	return t.readTarget(ctx, name)
}

// presentTarget is cachedTarget for a table that must exist.
func (t *schema) presentTarget(ctx context.Context, name string) (*sqldb.Table, error) {
	tgt, err := t.cachedTarget(ctx, name)
	if tgt == nil && err == nil {
		err = follow.ErrLost(name, "no longer exists at "+t.connector.Shown())
	}
	return tgt, err
}

// run runs DDL that only adds or widens, and so can be repeated at any time. It returns the driver's error.
func (t *schema) run(ctx context.Context, ddl func() error) error {
	if t.beforeDDL != nil {
		if err := t.beforeDDL(ctx); err != nil {
			return err
		}
	}
	return ddl()
}

func (t *schema) define(ctx context.Context, statement string) error {
	return t.run(ctx, func() error { return t.db.Define(ctx, statement) })
}

// defineInSchema is define for a statement that needs the schema of a table.
func (t *schema) defineInSchema(ctx context.Context, table, statement string) error {
	return t.inSchema(ctx, table, func() error { return t.define(ctx, statement) })
}

// inSchema repeats DDL after it has created the missing schema of a table.
func (t *schema) inSchema(ctx context.Context, table string, ddl func() error) error {
	err := ddl()
	if name, _ := t.dialect.Split(table); name != "" && t.policy.Create && t.db.CauseOf(err) == sqldb.NoSchema {
		if err = t.define(ctx, "CREATE SCHEMA IF NOT EXISTS "+t.dialect.Column(name)); err == nil {
			err = ddl()
		}
	}
	return err
}

// afterFailure forgets the columns that a rollback has changed.
func (t *schema) afterFailure() {
	if t.db.AfterFailure() {
		clear(t.tables)
	}
}
