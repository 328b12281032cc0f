package follow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// This file has the simulation's database and its source connector, which writes real messages.

const (
	simOrders, simCustomers, simTotals = "orders", "customers", "totals"
	// chunkRows is the number of rows that a reload writes between two changes of the log.
	chunkRows = 16
)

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
	marker control.Marker
	// restored is the database after a restore.
	restored *simDatabase
	// isUnbroken marks a change of the log outside a gap.
	isUnbroken bool
}

type simReload struct {
	table, sinks string
	terms        contract.Terms
	// id is empty before the first event. next is the lowest key that the reload has not read.
	id      string
	next    int64
	isFirst bool
}

type simSource struct {
	simDatabase
	sim     *simulation
	encoder *convert.Encoder
	shapes  map[string]*record.Table
	gap     connectors.Gap
	reloads []*simReload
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

func (s *simSource) encode(table string, before, after simRow) (m kafka.Message) {
	c := &record.ChangeEvent{
		Table: s.shapeOf(table), Op: record.OpUpdate, Before: s.valuesOf(table, before), After: s.valuesOf(table, after),
		Source: record.Source{TimeMS: time.Now().UnixMilli()},
	}
	key := &record.KeyRow{Table: c.Table, Row: c.After}
	if c.Before == nil {
		c.Op = record.OpCreate
	} else if c.After == nil {
		c.Op, key.Row = record.OpDelete, c.Before
	}
	var errKey, errValue error
	m.Key, _, errKey = s.encoder.Key(nil, topicOf(table), key)
	m.Value, _, errValue = s.encoder.Value(nil, topicOf(table), c)
	s.sim.must(cmp.Or(errKey, errValue))
	return m
}

func textHeader(key, value string) kafka.Header { return kafka.Header{Key: key, Value: []byte(value)} }

func (s *simSource) publish(table string, m simMessage) {
	m.TimestampMS = time.Now().UnixMilli()
	if table != "" {
		m.Headers = append(m.Headers, tableevent.Label{Topic: topicOf(table), Table: "shop." + table}.Header())
	}
	for _, t := range s.sim.targets {
		t.queue = append(t.queue, m)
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
	m := s.encode(table, before, after)
	m.Headers = []kafka.Header{textHeader(tableevent.TransactionHeader, strconv.FormatInt(s.changes, 10))}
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
	sample := s.encode(table, simRow{}, simRow{2, 2, 2, 2})
	e.Sample = &tableevent.Sample{Key: sample.Key, Value: sample.Value}
	headers, err := e.Encode()
	s.sim.must(err)
	s.publish(table, simMessage{Headers: headers})
	return &e.TableEvent
}

func (s *simSource) describeAll() {
	s.announce(simCustomers, connectors.TableDescribed)
	s.announce(simOrders, connectors.TableDescribed)
}

// read writes a row of a reload or a repair.
func (s *simSource) read(table string, before, after simRow, headers ...kafka.Header) {
	m := s.encode(table, before, after)
	m.Headers = append([]kafka.Header{textHeader(tableevent.SnapshotHeader, "true")}, headers...)
	s.publish(table, simMessage{Message: m})
}

// repair serves a connectors.RepairRequest.
func (s *simSource) repair(table, sink string, keys []int64, mark guard.Mark) {
	headers := []kafka.Header{
		textHeader(tableevent.ReloadHeader, "true"), textHeader(connectors.ForHeader, sink),
		textHeader(guard.MarkHeader, mark.String()),
	}
	for _, key := range keys {
		row, exists := s.tables[table][key]
		if exists {
			s.read(table, simRow{}, row, headers...)
		} else {
			s.read(table, simRow{key}, simRow{}, headers...)
		}
	}
}

// advance writes the next chunk of a reload, or the marker that waits for the reloads.
func (s *simSource) advance() {
	if len(s.reloads) == 0 {
		if s.token != 0 {
			marker := control.Marker{Passed: s.token, Checked: s.token, Order: s.served, Gap: s.gap.ID}
			s.publish("", simMessage{marker: marker})
			s.token = 0
		}
		return
	}
	r := s.reloads[0]
	if r.id == "" {
		r.id, r.next = s.sim.newID("reload"), 0
		s.announce(r.table, connectors.TableReloadBegun)
	}
	e := connectors.TableEvent{Reload: r.id, For: r.sinks}
	r.terms.Apply(&e)
	tableevent.MarkEvent(&e, s.brokenBy())
	headers := []kafka.Header{
		textHeader(tableevent.ReloadHeader, "true"), textHeader(guard.MarkHeader, tableevent.MarkOfReload(&e).String()),
	}
	if r.isFirst {
		headers = nil
	}
	keys := slices.DeleteFunc(s.keys(r.table), func(key int64) bool { return key < r.next })
	for _, key := range keys[:min(len(keys), chunkRows)] {
		s.read(r.table, simRow{}, s.tables[r.table][key], headers...)
		r.next = key + 1
	}
	if len(keys) <= chunkRows {
		s.announce(r.table, connectors.TableReloadEnded)
		s.reloads = s.reloads[1:]
	}
}

func (s *simSource) askReload(table string, r connectors.ReloadRequest) {
	terms := contract.Terms{Asked: r.For}.With(r)
	if r.Removal == connectors.RemoveAll {
		terms = terms.Confirm(r.For)
	}
	s.reloads = append(s.reloads, &simReload{table: table, sinks: r.For, terms: terms})
}

// restore replaces the database. The connector then finds its log lost.
func (s *simSource) restore(backup simDatabase) {
	s.simDatabase, s.changes = backup.clone(), s.changes+1
	s.gap, s.token = connectors.Gap{ID: s.sim.newID("gap"), LostLog: true}, 0
	for _, r := range s.reloads {
		r.id, r.terms = "", r.terms.AfterLostLog()
	}
	s.publish("", simMessage{restored: &backup})
	s.describeAll()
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
	for _, r := range s.reloads {
		r.id = ""
	}
	s.describeAll()
}
