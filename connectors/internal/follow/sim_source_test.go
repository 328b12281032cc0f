package follow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file has the simulation's database and its source connector, which writes real messages.

const simOrders, simCustomers, simTotals = "orders", "customers", "totals"

// simRow has the values of the columns id, val, cust and note, as far as its table has them.
type simRow [4]int64

var simColumns = []string{"id", "val", "cust", "note"}

// simDatabase has the rows of each table by their keys. hasNote means that orders has its fourth column.
type simDatabase struct {
	tables  map[string]map[int64]simRow
	hasNote bool
}

func (d simDatabase) clone() simDatabase {
	tables := map[string]map[int64]simRow{}
	for name, rows := range d.tables {
		tables[name] = maps.Clone(rows)
	}
	return simDatabase{tables, d.hasNote}
}

func (d simDatabase) keys(table string) []int64 { return slices.Sorted(maps.Keys(d.tables[table])) }

func (d simDatabase) columns(table string) []string {
	switch {
	case table == simCustomers:
		return []string{"id", "rank"}
	case d.hasNote:
		return simColumns
	}
	return simColumns[:3]
}

// simMessage is a message of the stream, a marker, or the place of a restore.
type simMessage struct {
	kafka.Message
	offset   int64
	table    string
	event    *connectors.TableEvent
	marker   control.Marker
	restored *simRestore
	// isUnbroken marks a change of the log outside a gap.
	isUnbroken bool
}

// simRestore has the database after a restore.
type simRestore struct {
	simDatabase
	// committed has orders that the log has had before the restore.
	committed []simRow
	// later has the database after each write, until the next restore.
	later []simDatabase
}

type simSource struct {
	simDatabase
	sim     *simulation
	encoder *convert.Encoder
	shapes  map[string]*record.Table
	gap     connectors.Gap
	reloads []*simReload
	chunk   *simChunk
	topic   backlog.Range
	// restored is the latest restore, or nil.
	restored *simRestore
	// logsOnlyKeys means that updates and deletes lack their old values.
	logsOnlyKeys bool
	// served is the highest order, and token the one that waits for the reloads.
	served uint64
	token  int64
	// changes counts the writes of the application. It also gives them unique values.
	changes int64
}

func topicOf(table string) string { return "src.shop." + table }

func (s *simSource) shapeOf(table string) *record.Table {
	names := s.columns(table)
	id := fmt.Sprint(table, len(names))
	if s.shapes[id] == nil {
		t := &record.Table{Database: "shop", Name: table, Key: []int{0}}
		for i, name := range names {
			c := record.ParseCanalType("int")
			c.Name, c.Nullable = name, i > 0
			t.Columns = append(t.Columns, c)
		}
		s.shapes[id] = t
	}
	return s.shapes[id]
}

// valuesOf returns nil for the zero row. The value 0 is NULL.
func (s *simSource) valuesOf(table string, row simRow) (values record.Row) {
	for i := 0; i < len(s.columns(table)) && row[0] != 0; i++ {
		values = append(values, record.Int(row[i]))
		if row[i] == 0 {
			values[i] = record.Null()
		}
	}
	return values
}

// keyOnly returns a row whose other values are unknown.
func (s *simSource) keyOnly(table string, key int64) record.Row {
	row := make(record.Row, len(s.columns(table)))
	row[0] = record.Int(key)
	return row
}

// changeOf returns a change as the log has it.
func (s *simSource) changeOf(table string, before, after simRow) *record.ChangeEvent {
	c := &record.ChangeEvent{
		Table: s.shapeOf(table), Op: record.OpUpdate, Before: s.valuesOf(table, before), After: s.valuesOf(table, after),
	}
	switch {
	case c.Before == nil:
		c.Op = record.OpCreate
	case c.After == nil && s.logsOnlyKeys:
		c.Op, c.Before = record.OpDelete, s.keyOnly(table, before[0])
	case c.After == nil:
		c.Op = record.OpDelete
	case s.logsOnlyKeys:
		c.Before = nil
	}
	return c
}

func (s *simSource) encode(c *record.ChangeEvent, headers ...kafka.Header) (m kafka.Message) {
	c.Source.TimeMS = time.Now().UnixMilli()
	table, key := c.Table.Name, &record.KeyRow{Table: c.Table, Row: keyRow(c)}
	m.Headers = slices.Clip(headers)
	if c.Op != record.OpCreate && (c.Before == nil || !window.IsWhole(c.Before)) {
		m.Headers = append(m.Headers, textHeader(tableevent.ChangedHeader, "*"))
	}
	var errKey, errValue error
	m.Key, _, errKey = s.encoder.Key(nil, topicOf(table), key)
	m.Value, _, errValue = s.encoder.Value(nil, topicOf(table), c)
	s.sim.must(cmp.Or(errKey, errValue))
	return m
}

func textHeader(key, value string) kafka.Header { return kafka.Header{Key: key, Value: []byte(value)} }

func (s *simSource) publish(table string, m simMessage) {
	m.TimestampMS, m.offset, m.table = time.Now().UnixMilli(), s.topic.End, table
	s.topic.End++
	if table != "" {
		m.Headers = append(m.Headers, tableevent.Label{Topic: topicOf(table), Table: "shop." + table}.Header())
	}
	for _, r := range s.sim.readers {
		r.queue = append(r.queue, m)
	}
}

// brokenBy returns the gap that has broken the log, or "".
func (s *simSource) brokenBy() string {
	if s.gap.LostLog {
		return s.gap.ID
	}
	return ""
}

// write is a transaction of the application. The zero row stands for none.
func (s *simSource) write(table string, key int64, after simRow) {
	before := s.tables[table][key]
	if before == after {
		return
	}
	s.changes++
	s.tables[table][key] = after
	if after == (simRow{}) {
		delete(s.tables[table], key)
	}
	if f := s.sim.feed; f != nil && table == simOrders {
		f.receiver.noteCommit(s.changes, key, before, after, s.logsOnlyKeys)
	}
	if s.restored != nil {
		s.restored.later = append(s.restored.later, s.clone())
	}
	c := s.changeOf(table, before, after)
	s.noteChange(c)
	m := s.encode(c, textHeader(tableevent.TransactionHeader, strconv.FormatInt(s.changes, 10)))
	if gap := s.brokenBy(); gap != "" {
		m.Headers = append(m.Headers, textHeader(guard.MarkHeader, guard.Mark{By: guard.ByLog, Incident: gap}.String()))
	}
	s.publish(table, simMessage{Message: m, isUnbroken: s.brokenBy() == ""})
	s.publish("", simMessage{Message: tableevent.Commit("")})
}

func (s *simSource) runningReload(table string) *simReload {
	if len(s.reloads) > 0 && s.reloads[0].table == table && s.reloads[0].id != "" {
		return s.reloads[0]
	}
	return &simReload{}
}

// announce writes an event of a table, and returns it.
func (s *simSource) announce(table string, kind connectors.TableEventKind) *connectors.TableEvent {
	r, e := s.runningReload(table), tableevent.Event{}
	e.Kind, e.Reload, e.For = kind, r.id, r.sinks
	e.Name, e.Origin, e.Connector, e.Partitions = "shop."+table, topicOf(table), "db", 1
	e.Definition = &connectors.TableDefinition{ID: table}
	for i, name := range s.columns(table) {
		e.Definition.Columns = append(e.Definition.Columns, connectors.ColumnDefinition{ID: i + 1, Name: name, Type: "int"})
	}
	terms := r.terms
	if s.gap.LostLog {
		terms = terms.Limit()
	}
	terms.Apply(&e.TableEvent)
	tableevent.MarkEvent(&e.TableEvent, s.brokenBy())
	sample := s.encode(s.changeOf(table, simRow{}, simRow{2, 2, 2, 2}))
	e.Sample = &tableevent.Sample{Key: sample.Key, Value: sample.Value}
	headers, err := e.Encode()
	s.sim.must(err)
	s.publish(table, simMessage{Headers: headers, event: &e.TableEvent})
	return &e.TableEvent
}

func (s *simSource) describeAll() {
	s.announce(simCustomers, connectors.TableDescribed)
	s.announce(simOrders, connectors.TableDescribed)
}

// restore replaces the database. The connector then finds its log lost.
func (s *simSource) restore(backup simDatabase, committed []simRow) {
	if f := s.sim.feed; f != nil {
		f.receiver.noteLostLog(s.simDatabase, backup)
	}
	s.simDatabase, s.changes = backup.clone(), s.changes+1
	s.gap, s.token = connectors.Gap{ID: s.sim.newID("gap"), LostLog: true}, 0
	s.restartReloads()
	for _, r := range s.reloads {
		r.terms = r.terms.AfterLostLog()
	}
	s.restored = &simRestore{simDatabase: backup, committed: committed}
	s.publish("", simMessage{restored: s.restored})
	s.describeAll()
}

// gapFor returns the open gap, if it concerns a sink.
func (s *simSource) gapFor(sink string) control.Gap {
	if isForOthers(s.gap.For, sink) {
		return control.Gap{}
	}
	return control.Gap{ID: s.gap.ID, LostLog: s.gap.LostLog}
}

// openGapFor has the copies of a new sink compared.
func (s *simSource) openGapFor(sink string) {
	switch {
	case s.gap.ID == "":
		s.gap.For = sink
	case s.gap.For != "":
		s.gap.For += "," + sink
	}
	s.gap.ID = s.sim.newID("gap")
	s.restartReloads()
	s.describeAll()
}
