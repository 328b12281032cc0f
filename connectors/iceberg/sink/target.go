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
	"github.com/millrace/millrace/connectors/configdef"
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
	// appendsKeyed is true after the finding that rows with plain keys are appended.
	appendsKeyed bool
	// next has the offsets of the next commit, by lane.
	next  map[lane]int64
	queue queue
}

// target returns a table, and makes it if need be. nil: there is none, and the change says nothing
// without one, or is nil.
func (t *task) target(ctx context.Context, name string, c *record.ChangeEvent) (*target, error) {
	if tgt := t.tables[name]; tgt != nil {
		return tgt, nil
	}
	ident := strings.Split(name, ".")
	tbl, err := t.openTable(ctx, name)
	if lake.IsMissing(err) {
		if c == nil || c.Op == record.OpDelete || c.Op == record.OpTruncate {
			return nil, nil
		}
		if !t.policy.Create {
			return nil, configdef.Errorf("table %s does not exist: create it, or set %s", name,
				configdef.Ref("schema.evolution=evolve"))
		}
		if err := t.follower.CheckAddition(name, ""); err != nil {
			return nil, err
		}
		if err := t.create(ctx, ident, c); err != nil {
			return nil, err
		}
		tbl, err = t.openTable(ctx, name)
	}
	if err != nil {
		return nil, failure(err)
	}
	if err := t.follower.CheckTableMark(name, t.markOf(tbl)); err != nil {
		tbl.Close()
		return nil, err
	}
	tgt := &target{Table: tbl, name: name, plans: map[*record.Table]*plan{}, first: map[connectors.TopicPartition]int64{}}
	t.tables[name], tgt.next, tgt.queue.shape = tgt, map[lane]int64{}, t.follower.Shape
	tgt.reportUnfilled(t)
	return tgt, nil
}

// openTable returns a table that the present batch has loaded ahead, or else loads it.
func (t *task) openTable(ctx context.Context, name string) (*lake.Table, error) {
	if tbl := t.ahead.take(name); tbl != nil {
		return tbl, nil
	}
	return lake.Open(ctx, t.cat, strings.Split(name, "."), t.writerOptions())
}

func (t *task) writerOptions() lake.Options {
	return lake.Options{
		Connector: t.tc.Connector, Epoch: t.tc.Epoch, Deletes: lake.Deletes(t.v.String(DeleteMode)), Memory: &t.memory,
		Mine: t.isMine, Logger: t.tc.Logger, Moved: t.tc.Moved,
		OrphanAge: orphanAge(t.v),
	}
}

// createdBy is the property that names the connector that has created a table.
const createdBy = "millrace.created.by"

// defaults are properties of new tables. A snapshot each minute would else leave more than a
// thousand metadata files a day. Files have a quarter of Iceberg's default size, because changes
// wait while the sink rewrites one.
var defaults = map[string]string{
	table.MetadataDeleteAfterCommitEnabledKey: "true",
	table.WriteTargetFileSizeBytesKey:         strconv.Itoa(128 << 20),
	"write.parquet.compression-codec":         "zstd",
	"write.parquet.row-group-size-bytes":      strconv.Itoa(32 << 20),
}

func (t *task) create(ctx context.Context, ident table.Identifier, first *record.ChangeEvent) error {
	var columns []lake.Column
	for i := range first.Table.Columns {
		c := &first.Table.Columns[i]
		inKey := slices.Contains(first.Table.Key, i)
		column := lake.Column{Name: c.Name, Type: t.types.typeOf(first.Table, c, inKey), Key: inKey, Doc: c.Comment}
		switch {
		case t.follower.Choices.TypeOf(first.Table, c) != "":
		case (isText(c) || c.Untyped) && i < len(first.After) && lake.PartitionsByTime(t.v.String(Partitions), c.Name):
			column.Type = timeTypeOf(first.After[i])
		case c.Untyped && !column.Key:
			continue // it is added with its first value
		}
		columns = append(columns, column)
	}
	props := iceberg.Properties{table.PropertyFormatVersion: strconv.FormatInt(t.v.Int(FormatVersion), 10)}
	if lake.Deletes(t.v.String(DeleteMode)) == lake.Rewrite && !t.v.IsSet(FormatVersion) {
		props[table.PropertyFormatVersion] = "2" // for readers that know little
	}
	maps.Copy(props, defaults)
	maps.Copy(props, t.v.Prefixed(propertyPrefix))
	props[createdBy] = t.tc.Connector
	layout := t.layoutOf(t.follower.Choices.ArrangementOf(first.Table, nil))
	err := lake.CreateWith(ctx, t.cat, ident, columns, layout, props)
	if err == nil {
		t.tc.Logger.Info("created a table", "table", strings.Join(ident, "."))
	}
	return failure(err)
}

// skew is how much clocks may differ.
const skew = 10 * time.Minute

// has reports whether the table has a record already.
func (tgt *target) has(t *task, r *record.Record, l lane) (bool, error) {
	tp := l.TopicPartition
	m, ok := tgt.Mark(l.mark())
	if !ok {
		m, ok = tgt.Mark(tp) // earlier releases have one mark for the partition
	}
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
		err := fmt.Errorf("the topic was created again: table %s has the records of %s-%d up to offset %d, "+
			"written at %s, but the record with offset %d is newer",
			tgt.name, tp.Topic, tp.Partition, m.Next, time.UnixMilli(m.At).UTC().Format(time.DateTime), r.Offset)
		return false, connectors.WithCode(err, connectors.CodeRecordsLost, connectors.ActionReset)
	}
	return true, nil
}

// reportPlainKey shows that the table gets records whose keys the sink does not use.
func (tgt *target) reportPlainKey(t *task) {
	tgt.appendsKeyed = true
	t.tc.SetFindings("keys of "+tgt.name, connectors.Finding{
		Code: connectors.CodeNoKey, Table: tgt.name,
		Message: "the sink appends updates to table " + tgt.name + " and ignores tombstones, because the records' keys " +
			"are plain values without a column name",
		Fix: "set " + PlainKeyColumn + " to replace and delete rows by these keys, or set " + PlainKeyIgnore + "=true",
	})
}

// commit makes a snapshot of what has come.
func (tgt *target) commit(ctx context.Context) error {
	next := map[connectors.TopicPartition]int64{}
	for l, offset := range tgt.next {
		next[l.mark()] = max(next[l.mark()], offset)
	}
	queued := len(tgt.queue.changes) > 0
	err := tgt.drain(ctx)
	if err == nil {
		err = tgt.Commit(ctx, next)
	}
	if err != nil && queued { // later changes would not find their stored rows
		return errors.Join(lake.ErrLost, err)
	} else if err != nil {
		return err
	}
	clear(tgt.first)
	clear(tgt.next)
	return nil
}
