package follow

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// The driver passes the cases of the real sinks, also with a crash before each stored step.
func TestCasesWithStamps(t *testing.T) {
	db := &memoryTarget{Tables: map[string]*memoryTable{}}
	cases, written := casesOn(db), map[string]int64{}
	cases.Open = func(_ testing.TB, tc connectors.TaskContext) connectors.SinkTask {
		k := &stampSink{db: db, written: written, Follower: New(tc, db, Options{Format: "${table}", Evolves: true})}
		db.shape = k.Shape
		return k
	}
	cases.RunEvents(t)
}

// ownTarget reports each table as one that the sink has created.
type ownTarget struct{ *memoryTarget }

func (o ownTarget) Inspect(ctx context.Context, table string) (Copy, error) {
	found, err := o.memoryTarget.Inspect(ctx, table)
	found.Own = found.Exists
	return found, err
}

func (o ownTarget) ReadTableMarks(context.Context, []string) (map[string]int64, error) {
	marks := map[string]int64{}
	for table := range o.Tables {
		marks[table] = 1
	}
	return marks, nil
}

// A pipeline's task checks its target at each start. An interrupted event must not look like damage.
func TestCasesWithCheckAtEachStart(t *testing.T) {
	db := &memoryTarget{Tables: map[string]*memoryTable{}}
	cases, written := casesOn(db), map[string]int64{}
	cases.Drop = nil // the check would report the damage before the step that these cases test
	cases.Open = func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
		f := New(tc, ownTarget{db}, Options{Format: "${table}", Evolves: true})
		db.shape = f.Shape
		if err := f.ConfirmTarget(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		return &stampSink{db: db, written: written, Follower: f}
	}
	cases.RunEvents(t)
}

func TestCasesWithSideTables(t *testing.T) {
	db, offsets := &memoryTarget{Tables: map[string]*memoryTable{}}, map[connectors.TopicPartition]int64{}
	cases := casesOn(db)
	cases.Keyless, cases.Skip["partitions"] = true, "the sink reads only stream topics"
	cases.Open = func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
		t.Cleanup(func() { clear(db.Tables) })
		store := &memoryStore{notes: tc.Notes, required: true, db: db}
		f := New(tc, sideTarget{db}, Options{Format: "${table}", Evolves: true, Store: store})
		db.shape = f.Shape
		return &sideSink{stampSink{db: db, Follower: f}, store, offsets}
	}
	cases.RunEvents(t)
}

func casesOn(db *memoryTarget) connectortest.Tables {
	return connectortest.Tables{
		Crashes: true, RekeysHistory: true, Skip: map[string]string{"zero_date": "all values are text"},
		Column: func(_ testing.TB, table, column string) (values []string) {
			for _, r := range db.Tables[table].Rows {
				value, ok := r[column]
				if !ok {
					value = "NULL"
				}
				values = append(values, value)
			}
			return values
		},
		Columns: func(t testing.TB, table string) []string {
			found, _ := db.Inspect(t.Context(), table)
			return found.Columns
		},
		Drop: func(t testing.TB, table, column string) {
			if _ = db.DropColumn(t.Context(), table, column); column == "" {
				delete(db.Tables, table)
			}
		},
		AddIndex: func(_ testing.TB, table string) { db.Tables[table].Indexed = true },
	}
}

// stampSink writes each row at once, and has its states in notes.
type stampSink struct {
	*Follower
	db       *memoryTarget
	versions Versions[int, memoryRow]
	// written has the last offset of each topic, because a history must skip repeated records.
	written map[string]int64
}

func (*stampSink) Open(context.Context, connectors.TaskContext) error { return nil }
func (*stampSink) Flush(context.Context) error                        { return nil }
func (*stampSink) Close() error                                       { return nil }

func (k *stampSink) Put(ctx context.Context, records []record.Record) error {
	records, err := k.Admit(ctx, records)
	if err != nil || records[0].Value == nil {
		return err
	}
	r := &records[0] // the cases put one at a time
	c := r.Value.(*record.ChangeEvent)
	c, err = k.Row(ctx, k.db.nameOf(c.Table.Name), r, c)
	if c == nil || err != nil {
		return err
	}
	if k.Shape == tables.History && r.Offset <= k.written[r.From()] {
		return nil
	}
	k.written[r.From()] = r.Offset
	return k.write(r, c)
}

func rowOf(c *record.ChangeEvent) memoryRow {
	row, values := memoryRow{}, c.After
	if values == nil {
		values = c.Before
	}
	for i, d := range values {
		if d.Kind == record.KindInt {
			row[c.Table.Columns[i].Name] = strconv.FormatInt(d.Int(), 10)
		} else if !d.IsNull() {
			row[c.Table.Columns[i].Name] = string(d.B)
		}
	}
	return row
}

func (k *stampSink) write(r *record.Record, c *record.ChangeEvent) error {
	t, row := k.db.Tables[k.db.nameOf(c.Table.Name)], rowOf(c)
	if t == nil {
		return k.CheckAddition(c.Table.Name, "")
	}
	if !c.Table.HasKey() && !k.Keyless {
		return &connectors.BlockedError{Offset: r.Offset, Err: ErrNoKey}
	}
	for name := range row {
		if t.Types[name] == "" {
			return k.CheckAddition(c.Table.Name, name)
		}
	}
	change := Change[int, memoryRow]{Row: row, Deleted: c.After == nil, TimeUS: c.Source.TimeUS, Offset: r.Offset}
	if k.Shape != tables.Mirror {
		current := map[int]memoryRow{}
		if at := t.find(row); at >= 0 {
			current[0] = t.Rows[at]
		}
		retired, write := k.versions.Apply(k.Shape, memoryRows{}, current, &change)
		if retired != nil {
			t.write(*retired, false)
		}
		if !write {
			return nil
		}
	}
	t.write(change.Row, change.Deleted)
	return nil
}

type memoryRows struct{}

func (memoryRows) Time(r memoryRow, column string) int64 { return r.number(column) }

func (memoryRows) WithTime(r memoryRow, column string, us int64) memoryRow {
	r = maps.Clone(r)
	r[column] = strconv.FormatInt(us, 10)
	return r
}

func (memoryRows) Equal(stored, r memoryRow) bool {
	columns := slices.DeleteFunc(slices.Collect(maps.Keys(r)), IsOwn)
	return slices.Equal(stored.values(columns), r.values(columns))
}

// memoryStore commits the tables with each Save, like a database whose DDL ends a transaction.
type memoryStore struct {
	noteStore
	db        *memoryTarget
	committed []byte
}

func (m *memoryStore) commit() { m.committed, _ = json.Marshal(m.db.Tables) }

func (m *memoryStore) Save(ctx context.Context, states ...*State) error {
	err := m.noteStore.Save(ctx, states...)
	if err == nil {
		m.commit()
		return nil
	}
	clear(m.db.Tables)
	_ = json.Unmarshal(m.committed, &m.db.Tables)
	return err
}

// sideSink is transactional, and has side tables.
type sideSink struct {
	stampSink
	store   *memoryStore
	offsets map[connectors.TopicPartition]int64
}

func (k *sideSink) Offsets(
	ctx context.Context, _ []connectors.TopicPartition,
) (map[connectors.TopicPartition]int64, error) {
	defer k.report()
	return k.offsets, k.Load(ctx)
}

func (k *sideSink) report() {
	var found []connectors.Finding
	for _, s := range k.States() {
		found = slices.Concat(found, k.Findings(s), s.Question())
	}
	k.tc.SetFindings("copies", found...)
}

func (k *sideSink) passed(r *record.Record) {
	k.offsets[connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}] = r.Offset + 1
}

func (k *sideSink) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	k.store.commit()
	found, err := k.Follower.FollowTable(ctx, e, sample)
	if err == nil && isRequest(&e) {
		return nil, k.FinishRequest(ctx)
	}
	if err == nil {
		k.passed(sample)
		k.report()
	}
	return found, err
}

func (k *sideSink) Put(ctx context.Context, records []record.Record) error {
	if err := k.Load(ctx); err != nil {
		return err
	}
	records, err := k.Admit(ctx, records)
	if err != nil {
		return err
	}
	r := &records[0]
	c, isAdmitted := r.Value.(*record.ChangeEvent)
	if !isAdmitted {
		k.passed(r)
		k.report()
		return nil
	}
	states := k.StatesOf(k.db.nameOf(c.Table.Name))
	s := states[max(0, slices.IndexFunc(states, func(s *State) bool { return s.Origin == k.shardOf(c) }))]
	c, err = k.withShape(s, r, c)
	if err != nil {
		return err
	}
	if c = s.rewrite(c); s.Side() != "" {
		k.db.Tables[s.Key].write(rowOf(c), c.After == nil)
	}
	if s.Side() != SideRows {
		err = k.write(r, c)
	}
	k.passed(r)
	return err
}
