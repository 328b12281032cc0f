package follow

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// This file has the simulation's sinks: the real driver over a target in memory, below a small worker.

type simNotes map[string]json.RawMessage

func (n simNotes) Load(context.Context) (map[string]json.RawMessage, error) {
	return maps.Clone(n), nil
}

func (n simNotes) Save(_ context.Context, notes ...connectors.Note) error {
	for _, note := range notes {
		n[note.Name] = note.Value
		if note.Value == nil {
			delete(n, note.Name)
		}
	}
	return nil
}

type simTask interface {
	connectors.TableFollower
	Put(context.Context, []record.Record) error
}

// simTable is the worker's knowledge of a table.
type simTable struct {
	loads   control.Loads
	changes int64
	// isForeign means that the table's running reload is for another sink.
	isForeign bool
}

// sinkConnector has all that an edit replaces.
type sinkConnector struct {
	name   string
	notes  simNotes
	tables map[string]*simTable
	marker control.Marker
	offset int64
}

type simTarget struct {
	simReader
	sim  *simulation
	name string
	step simStep
	db   *memoryTarget
	// hasSides makes the target transactional, like an SQL database.
	hasSides, dropsColumns bool
	decoder                *convert.Decoder
	oracle                 oracle
	undos                  undoOracle

	sinkConnector
	task     simTask
	follower *Follower
	epoch    uint64
	// uncommitted has the calls that a restarted task gets again.
	uncommitted []func()
	// skipsNext means that a user discards the next change of an order.
	skipsNext bool
}

func (t *simTarget) connect() {
	t.sinkConnector = sinkConnector{name: t.sim.newID(t.name), notes: simNotes{}, tables: map[string]*simTable{}}
	t.uncommitted = nil
	t.start()
}

// start begins a new task.
func (t *simTarget) start() {
	t.epoch++
	tc := connectors.TaskContext{
		Connector: t.sinkConnector.name, Tasks: 1, Epoch: t.epoch, Notes: t.notes, Logger: slog.New(slog.DiscardHandler),
		Config: map[string]string{
			contract.PipelineKey: "p", "truncate.enabled": "true", "drop.enabled": strconv.FormatBool(t.dropsColumns),
			tables.RenameEnabled: "true",
		},
	}
	options := Options{Format: "${table}", Evolves: true}
	if t.hasSides {
		store := &memoryStore{notes: t.notes, required: true, db: &memoryTarget{}}
		options.Store = store
		t.follower = New(tc, sideTarget{t.db}, options)
		t.task = &sideSink{stampSink{db: t.db, Follower: t.follower}, store, map[connectors.TopicPartition]int64{}}
	} else {
		t.follower = New(tc, t.db, options)
		t.task = &stampSink{db: t.db, written: map[string]int64{}, Follower: t.follower}
	}
	if t.sim.lacksGate {
		t.follower.gate = nil
	}
	t.db.shape = t.follower.Shape
	t.sim.must(t.follower.Load(t.sim.t.Context()))
	t.sim.must(t.step.Start(t.sim.t.Context()))
	for _, call := range t.uncommitted {
		call()
	}
}

// consume takes the next message of the stream through the step.
func (t *simTarget) consume() {
	m := t.queue[0]
	t.queue = t.queue[1:]
	switch {
	case m.restored != nil:
		t.oracle.noteRestore(m.restored)
	case m.marker.Passed != 0:
		t.countSaved()
		t.marker = m.marker
		t.oracle.checkOwed()
	default:
		results, err := t.step.Apply(t.sim.t.Context(), m.Message)
		t.sim.must(err)
		t.oracle.around(m.isUnbroken, func() {
			for _, result := range results {
				t.deliver(result, m.isUnbroken)
			}
		})
	}
}

func isForOthers(sinks, sink string) bool {
	return sinks != "" && !slices.Contains(strings.Split(sinks, ","), sink)
}

func (t *simTarget) isForOthers(sinks string) bool { return isForOthers(sinks, t.sinkConnector.name) }

func (t *simTarget) deliver(result kafka.Message, isUnbroken bool) {
	t.offset++
	m := kafka.Fetched{
		Topic: "stream", Offset: t.offset, TimestampMS: time.Now().UnixMilli(), Key: result.Key, Value: result.Value,
		Headers: result.Headers,
	}
	label, _ := tableevent.StreamOf(&m)
	table, isLogged := t.tables[label.Table], tableevent.OriginOf(m.Headers) == tableevent.OriginLog
	sinks, hasSinks := tableevent.Value(m.Headers, connectors.ForHeader)
	switch {
	case label.Table == "":
	case tableevent.Is(&m):
		t.deliverEvent(m)
	case table == nil, !isLogged && (t.isForOthers(string(sinks)) || !hasSinks && table.isForeign):
	case isUnbroken && t.skipsNext && label.Table == "shop."+simOrders:
		t.skipsNext = false
	default:
		t.call(func() error { return t.task.Put(t.sim.t.Context(), []record.Record{t.decode(m)}) })
		if !isLogged {
			return
		}
		table.changes++
		if c, isChange := t.decode(m).Value.(*record.ChangeEvent); isChange {
			row := rowOf(&record.ChangeEvent{Table: c.Table, After: keyRow(c)})
			t.noteLogged(rowID{c.Table.Name, row.number("id")})
		}
	}
}

func (t *simTarget) deliverEvent(m kafka.Fetched) {
	e, err := tableevent.Decode(&m)
	t.sim.must(err)
	if t.tables[e.Name] == nil {
		t.tables[e.Name] = &simTable{}
	}
	table := t.tables[e.Name]
	table.isForeign = t.isForOthers(e.For) && e.Kind != connectors.TableReloadEnded
	if t.isForOthers(e.For) {
		e.Kind, e.Reload, e.Cause = connectors.TableDescribed, "", ""
	}
	if e.Kind == connectors.TableReloadEnded && table.loads.First {
		table.loads.ReloadedUnixMS = time.Now().UnixMilli()
	}
	table.loads.First = table.loads.First || e.Kind == connectors.TableReloadEnded
	e.Stream = true
	t.uncommitted = nil // an event follows a flush
	t.call(func() error {
		sample := t.decode(e.Sample.Row(tableevent.Unwrap(m)))
		_, err := t.task.FollowTable(t.sim.t.Context(), e.TableEvent, &sample)
		return err
	})
}

func (t *simTarget) decode(m kafka.Fetched) record.Record {
	m = tableevent.Unwrap(m)
	records, err := t.decoder.Decode(nil, m)
	t.sim.must(err)
	r := records[0]
	r.Topic, r.Origin, r.Offset, r.TimestampMS, r.Headers = m.Topic, "stream", m.Offset, m.TimestampMS, nil
	for _, h := range m.Headers {
		r.Headers = append(r.Headers, record.TextHeader(h.Key, string(h.Value)))
	}
	return r
}

func (t *simTarget) call(call func() error) {
	t.sim.must(call())
	if !t.hasSides {
		t.uncommitted = append(t.uncommitted, func() { t.sim.must(call()) })
	}
}

// request passes a request after a commit, and returns its error.
func (t *simTarget) request(r guard.Request) error {
	t.uncommitted = nil
	text, err := json.Marshal(r)
	t.sim.must(err)
	event := connectors.TableEvent{Kind: connectors.SavedRowsRequest, Request: string(text), Stream: true}
	_, err = t.task.FollowTable(t.sim.t.Context(), event, &record.Record{Topic: "stream", Offset: t.offset + 1})
	return err
}

// savedTables returns the tables in the sink's notes, by name.
func (t *simTarget) savedTables() (all []guard.SavedTable) {
	if t.follower.gate == nil {
		return nil
	}
	saved := t.follower.gate.saved
	t.sim.must(saved.load(t.sim.t.Context()))
	for _, name := range slices.Sorted(maps.Keys(saved.known)) {
		all = append(all, saved.known[name])
	}
	return all
}

func (t *simTarget) countSaved() {
	if slices.ContainsFunc(t.savedTables(), func(s guard.SavedTable) bool { return s.Uncounted }) {
		t.sim.must(t.request(guard.Request{Count: true}))
		t.noteCounted()
	}
}

// report returns the facts that the worker would report.
func (t *simTarget) report() map[string]control.TableFacts {
	all, saved := map[string]control.TableFacts{}, t.savedTables()
	for _, s := range t.follower.States() {
		table := t.tables[s.Name]
		facts := control.TableFacts{
			State: control.TableStreaming, Loads: table.loads, Changes: table.changes,
			Rows: int64(len(t.db.Tables[s.Target].Rows)),
		}
		if s.Loading() {
			facts.State = control.TableReloading
		}
		if len(s.Question()) > 0 {
			facts.Damage = control.Withheld
		} else if len(t.follower.Findings(s)) > 0 {
			facts.Damage = control.Flawed
		}
		for _, own := range saved {
			if own.Table == s.Name {
				facts.Saved, facts.Saving = facts.Saved+own.Rows, facts.Saving || own.Uncounted && own.Rows == 0
			}
		}
		all[s.Name] = facts
	}
	return all
}

// rowsOf returns the rows of a table by their keys, without the sink's own columns.
func (t *simTarget) rowsOf(name, keyColumn string) map[int64]memoryRow {
	rows := map[int64]memoryRow{}
	if table := t.db.Tables[t.db.nameOf(name)]; table != nil {
		for _, row := range table.Rows {
			row = maps.Clone(row)
			delete(row, StampColumn)
			delete(row, "group_key")
			rows[row.number(keyColumn)] = row
		}
	}
	return rows
}

func (t *simTarget) String() string {
	return fmt.Sprintf("%s (step %s, side tables %t)", t.name, t.step.kind, t.hasSides)
}
