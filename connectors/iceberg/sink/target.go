package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/record"
)

// target is a table that the task writes to.
type target struct {
	*lake.Table
	name string
	// version counts changes of the table's columns.
	version int
	plans   map[*record.Table]*plan
	// first has the offset of the first change that is not committed, for each partition that has
	// some. since is when the first of them came.
	first map[connectors.TopicPartition]int64
	since time.Time
}

// maxPlans bounds the source tables that are remembered (I8).
const maxPlans = 100

// plan says how the rows of a source's table become those of the target. Its slices have an element
// for each column there.
type plan struct {
	src   *record.Table
	from  []int // the source's column; -1: null
	types []iceberg.Type
	key   []bool
}

func (p *plan) sameKey(a, b []record.Datum) bool {
	for i := range a {
		if p.key[i] && !a[i].Equal(b[i]) {
			return false
		}
	}
	return true
}

// target returns a table, and makes it if need be. nil: there is none, and the change says nothing
// without one.
func (t *task) target(ctx context.Context, name string, c *record.ChangeEvent) (*target, error) {
	if tgt := t.tables[name]; tgt != nil {
		return tgt, nil
	}
	ident := strings.Split(name, ".")
	opts := lake.Options{
		Connector: t.tc.Connector, Epoch: t.tc.Epoch, Deletes: lake.Deletes(t.v.String(DeleteMode)), Memory: &t.memory,
		Mine: func(tp connectors.TopicPartition) bool { return t.mine[tp] }, Logger: t.tc.Logger, Moved: t.tc.Moved,
		OrphanAge: orphanAge(t.v),
	}
	tbl, err := lake.Open(ctx, t.cat, ident, opts)
	if lake.IsMissing(err) {
		if c.Op == record.OpDelete || c.Op == record.OpTruncate {
			return nil, nil
		}
		if !t.policy.Create {
			return nil, fmt.Errorf("table %s does not exist: create it, or set schema.evolution=evolve", name)
		}
		if err := t.create(ctx, ident, c.Table); err != nil {
			return nil, err
		}
		tbl, err = lake.Open(ctx, t.cat, ident, opts)
	}
	if err != nil {
		return nil, failure(err)
	}
	tgt := &target{Table: tbl, name: name, plans: map[*record.Table]*plan{}, first: map[connectors.TopicPartition]int64{}}
	t.tables[name] = tgt
	return tgt, nil
}

// defaults are properties of new tables. A snapshot each minute would else leave more than a
// thousand metadata files a day. Files have a quarter of Iceberg's default size, because changes
// wait while the sink rewrites one.
var defaults = map[string]string{
	table.MetadataDeleteAfterCommitEnabledKey: "true",
	table.WriteTargetFileSizeBytesKey:         strconv.Itoa(128 << 20),
	"write.parquet.compression-codec":         "zstd",
	"write.parquet.row-group-size-bytes":      strconv.Itoa(32 << 20),
}

func (t *task) create(ctx context.Context, ident table.Identifier, src *record.Table) error {
	var columns []lake.Column
	for i := range src.Columns {
		c := &src.Columns[i]
		inKey := slices.Contains(src.Key, i)
		if c.Untyped && !inKey {
			continue // it is added with its first value
		}
		columns = append(columns, lake.Column{Name: c.Name, Type: typeOf(c), Key: inKey, Doc: c.Comment})
	}
	props := iceberg.Properties{table.PropertyFormatVersion: strconv.FormatInt(t.v.Int(FormatVersion), 10)}
	if lake.Deletes(t.v.String(DeleteMode)) == lake.Rewrite && !t.v.IsSet(FormatVersion) {
		props[table.PropertyFormatVersion] = "2" // for readers that know little
	}
	maps.Copy(props, defaults)
	maps.Copy(props, t.v.Prefixed(propertyPrefix))
	err := lake.Create(ctx, t.cat, ident, columns, t.v.String(Partitions), props)
	if err == nil {
		t.tc.Logger.Info("created a table", "table", strings.Join(ident, "."))
	}
	return failure(err)
}

// skew is how much clocks may differ.
const skew = 10 * time.Minute

// has reports whether the table has a record already.
func (tgt *target) has(t *task, r *record.Record, tp connectors.TopicPartition) (bool, error) {
	m, ok := tgt.Mark(tp)
	if !ok || r.Offset >= m.Next {
		return false, nil
	}
	if t.tc.VoidBelow != nil && m.Epoch < t.tc.VoidBelow(tp) {
		return false, nil // somebody wants it again
	}
	if m.Epoch == t.tc.Epoch {
		return true, nil
	}
	if r.TimestampMS > m.At+skew.Milliseconds() {
		return false, fmt.Errorf("the topic was created again: table %s has the records of %s-%d up to offset %d, written at %s, but the record with offset %d is newer. Reset the connector's offsets to write its records",
			tgt.name, tp.Topic, tp.Partition, m.Next, time.UnixMilli(m.At).UTC().Format(time.DateTime), r.Offset)
	}
	return true, nil
}

// plan makes sure that the table has the source's columns, as far as the policy wants it, and finds
// out which goes where. nil: the change says nothing on rows.
func (tgt *target) plan(ctx context.Context, t *task, c *record.ChangeEvent) (*plan, error) {
	if p := tgt.plans[c.Table]; p != nil {
		return p, nil
	}
	src := c.Table
	key := src.Key
	if c.Op == record.OpDelete && !src.HasKey() {
		if len(src.MessageKey) == 0 {
			return nil, fmt.Errorf("table %s.%s has no primary key, so this delete cannot identify its row: set delete.enabled=false, or give the table a key", src.Database, src.Name)
		}
		if key = src.MessageKey; !tgt.isKey(src, key) {
			return nil, nil // a tombstone whose key is not the table's says nothing on its rows
		}
	} else if err := tgt.evolve(ctx, t, src); err != nil {
		return nil, err
	}
	fields := tgt.Schema().Fields()
	p := &plan{
		src: src, from: make([]int, len(fields)), types: make([]iceberg.Type, len(fields)), key: make([]bool, len(fields)),
	}
	var names []string
	for i, f := range fields {
		p.types[i], p.from[i] = f.Type, find(src, f.Name)
		if p.key[i] = slices.Contains(key, p.from[i]); p.key[i] {
			names = append(names, f.Name)
		}
		if f.Required && p.from[i] < 0 && c.Op != record.OpDelete {
			return nil, fmt.Errorf("the source has no column %q, which table %s requires: make the column optional in that table",
				f.Name, tgt.name)
		}
	}
	if len(names) < len(key) {
		return nil, fmt.Errorf("table %s lacks a column of the source's primary key: add it, or write to another table (%s)", tgt.name, TableFormat)
	}
	if ids := tgt.Schema().IdentifierFieldIDs; len(ids) > 0 && len(key) > 0 && !tgt.isKey(src, key) {
		return nil, fmt.Errorf("the identifier fields of table %s differ from the source's primary key (%s): write to another table (%s)",
			tgt.name, strings.Join(names, ", "), TableFormat)
	}
	if tgt.Pending() && !tgt.HasKey(names) { // the source's key has changed
		if err := tgt.commit(ctx, t.next()); err != nil {
			return nil, failure(err)
		}
	}
	if err := tgt.SetKey(ctx, names); err != nil {
		return nil, failure(err)
	}
	if len(tgt.plans) >= maxPlans {
		clear(tgt.plans)
	}
	tgt.plans[src] = p
	return p, nil
}

// find returns the source's column of that name, in any case; -1: there is none.
func find(src *record.Table, name string) int {
	if at := slices.IndexFunc(src.Columns, func(c record.Column) bool { return c.Name == name }); at >= 0 {
		return at
	}
	return slices.IndexFunc(src.Columns, func(c record.Column) bool { return strings.EqualFold(c.Name, name) })
}

// isKey reports whether columns of the source are the table's identifier fields.
func (tgt *target) isKey(src *record.Table, key []int) bool {
	ids := tgt.Schema().IdentifierFieldIDs
	for _, id := range ids {
		f, ok := tgt.Schema().FindFieldByID(id)
		if !ok || !slices.Contains(key, find(src, f.Name)) {
			return false
		}
	}
	return len(ids) == len(key)
}

// evolve adds missing columns, and widens those that are too narrow.
func (tgt *target) evolve(ctx context.Context, t *task, src *record.Table) error {
	var last error
	for range 5 { // somebody else may change the table meanwhile
		var changes []func(*table.UpdateSchema)
		for i := range src.Columns {
			c := &src.Columns[i]
			at := slices.IndexFunc(
				tgt.Schema().Fields(), func(f iceberg.NestedField) bool { return strings.EqualFold(f.Name, c.Name) },
			)
			want := typeOf(c)
			if at < 0 {
				switch {
				case c.Untyped:
				case t.policy.Evolve:
					t.tc.Logger.Info("adding a column", "table", tgt.name, "column", c.Name, "type", want.String())
					before := filling(c, want)
					if c.Added && c.HasDefault && (before == nil || tgt.Version() < 3) {
						before = nil
						t.tc.Logger.Warn("existing rows have null in the new column, because Iceberg does not support the column's default", "table", tgt.name, "column", c.Name, "default", c.Default)
					}
					changes = append(changes, func(u *table.UpdateSchema) {
						u.AddColumn([]string{c.Name}, want, c.Comment, false, before)
					})
				case t.policy.LeaveOut:
					t.left.Out(tgt.name, c.Name, "the table has no such column")
				default:
					return fmt.Errorf("table %s lacks column %q of the source (%s): add it, or set schema.evolution=evolve", tgt.name, c.Name, c.Type)
				}
				continue
			}
			f := tgt.Schema().Field(at)
			if grown, ok := wider(f.Type, want); ok && t.policy.Evolve && !c.Guessed {
				t.tc.Logger.Info("widening a column", "table", tgt.name, "column", f.Name, "type", grown.String())
				changes = append(changes, func(u *table.UpdateSchema) {
					u.UpdateColumn(
						[]string{f.Name}, table.ColumnUpdate{FieldType: iceberg.Optional[iceberg.Type]{Val: grown, Valid: true}},
					)
				})
			}
		}
		if len(changes) == 0 {
			return nil
		}
		err := tgt.Evolve(ctx, func(u *table.UpdateSchema) {
			for _, change := range changes {
				change(u)
			}
		})
		clear(tgt.plans)
		tgt.version++
		if errors.Is(err, lake.ErrLost) || errors.Is(err, lake.ErrMoved) || errors.Is(err, lake.ErrFenced) {
			return failure(err)
		}
		last = err
	}
	return failure(fmt.Errorf("cannot change the columns of table %s: %w", tgt.name, last))
}

// commit makes a snapshot of what has come.
func (tgt *target) commit(ctx context.Context, next map[connectors.TopicPartition]int64) error {
	of := map[connectors.TopicPartition]int64{}
	for tp := range tgt.first {
		of[tp] = next[tp]
	}
	if err := tgt.Commit(ctx, of); err != nil {
		return err
	}
	clear(tgt.first)
	return nil
}

// maintain keeps the table quick to read. What fails there is tried again later.
func (tgt *target) maintain(ctx context.Context, t *task, until time.Time) error {
	err := tgt.Maintain(ctx, lake.Maintenance{
		Compact: t.v.Bool(Compaction), Until: until, MaxAge: t.v.Duration(SnapshotAge),
	})
	if err == nil || ctx.Err() != nil || errors.Is(err, lake.ErrFenced) || errors.Is(err, lake.ErrMoved) {
		return err
	}
	t.tc.Logger.Warn("the maintenance of a table failed; the sink tries again later", "table", tgt.name, "err", err)
	return nil
}
