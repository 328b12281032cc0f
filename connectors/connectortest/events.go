package connectortest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// RunEvents runs each case of table events in one task, and again with a crash at each step.
func (s Tables) RunEvents(t *testing.T) {
	for _, c := range eventCases {
		for _, crashes := range []bool{false, true} {
			if crashes && !s.Crashes {
				continue
			}
			t.Run(fmt.Sprintf("%s/crashes=%t", c.name, crashes), func(t *testing.T) {
				if reason := s.Skip[c.name]; reason != "" {
					t.Skip(reason)
				}
				if s.Slow != nil && (crashes || !strings.HasPrefix(c.name, "guard")) {
					s.Slow(t)
				}
				r := &eventRun{
					Tables: s, t: t, prefix: fmt.Sprintf("%s_%t_", c.name, crashes), crashes: crashes, clock: time.Now(),
					config: map[string]string{
						"schema.evolution": "evolve", "truncate.enabled": "true", "rename.enabled": "true",
						"retype.enabled": "true", "zero.dates": "null",
					},
				}
				r.newConnector()
				defer r.stop()
				if c.run(r); len(r.findings) > 0 {
					t.Errorf("findings: %v", r.findings)
				}
			})
		}
	}
}

// eventRun stands for a source, its topic, and the sink's worker.
type eventRun struct {
	Tables
	t       *testing.T
	prefix  string // of tables
	config  map[string]string
	crashes bool
	// partitions is that number of a plain topic, or 0 for a stream topic. partition gets the next messages.
	partitions, partition int32
	// topicPrefix stands for a transform that changes the topic of each message.
	topicPrefix string
	// held has the messages of a table that the worker holds back, or is nil.
	held *[]message

	connector string
	notes     *crashingNotes
	task      connectors.SinkTask
	epoch     uint64
	clock     time.Time
	offset    int64
	log       []message
	findings  map[string]string // by event or check
}

type message struct {
	record.Record
	event *connectors.TableEvent
}

// crashingNotes fails the next save of each new content while it is armed.
type crashingNotes struct {
	memoryNotes
	armed  bool
	failed map[string]bool
}

var errCrash = connectors.Retriable(errors.New("the task crashes here"))

func (n *crashingNotes) Save(ctx context.Context, notes ...connectors.Note) error {
	// The epoch differs in each attempt.
	content := strings.Map(func(r rune) rune { return max(r, '9') }, fmt.Sprintf("%s", notes))
	if n.armed && !n.failed[content] && !strings.HasPrefix(notes[0].Name, "owner/") {
		n.failed[content] = true
		return errCrash
	}
	return n.memoryNotes.Save(ctx, notes...)
}

// newConnector continues with another connector and topic on the same target.
func (r *eventRun) newConnector() {
	r.stop()
	r.connector, r.notes = fmt.Sprint(r.prefix, r.epoch), &crashingNotes{memoryNotes: memoryNotes{}}
	r.log, r.offset, r.findings = nil, 0, map[string]string{}
}

func (r *eventRun) stop() {
	if r.task != nil {
		_ = r.task.Close()
		r.task = nil
	}
}

// start opens a task. It delivers the whole topic again, except what the sink's own offsets exclude.
func (r *eventRun) start() {
	r.epoch++
	config := maps.Clone(r.config)
	config["topics"] = r.connector
	maps.DeleteFunc(r.findings, func(_, list string) bool { // a new task must report its questions again
		return strings.Contains(list, string(connectors.CodeRepairUnconfirmed))
	})
	r.task = r.Open(r.t, connectors.TaskContext{
		Connector: r.connector, Tasks: int(max(r.partitions, 1)), Epoch: r.epoch, Config: config, Notes: r.notes,
		Logger: slog.New(slog.DiscardHandler), Report: func(map[string]string) {},
		Findings: func(check string, list []connectors.Finding) {
			if delete(r.findings, check); len(list) > 0 {
				r.findings[check] = fmt.Sprint(list)
			}
		},
	})
	var next map[connectors.TopicPartition]int64
	if d, ok := r.task.(connectors.Durable); ok {
		var err error
		next, err = d.Offsets(r.t.Context(), []connectors.TopicPartition{
			{Topic: r.connector},
			{Topic: r.connector, Partition: 1},
			{Topic: r.connector, Partition: connectors.CatchUpPartitions},
		})
		r.must(err)
	}
	for _, m := range r.log {
		if m.Offset >= next[connectors.TopicPartition{Topic: r.connector, Partition: m.Partition}] {
			r.must(r.deliver(m))
		}
	}
}

func (r *eventRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *eventRun) deliver(m message) error {
	ctx := r.t.Context()
	if m.event == nil {
		if err := r.task.Put(ctx, []record.Record{m.Record}); err != nil {
			return err
		}
		return r.task.Flush(ctx)
	}
	found, err := r.task.(connectors.TableFollower).FollowTable(ctx, *m.event, &m.Record)
	slot := fmt.Sprint(m.event.Name, m.Partition, m.event.Kind == connectors.TableReloadEnded)
	if delete(r.findings, slot); found != nil {
		r.findings[slot] = fmt.Sprintf("%s: %s %s", found.Message, found.Fix, found.Action)
	}
	return err
}

// send appends a message to the topic, and delivers it.
func (r *eventRun) send(m message) {
	r.t.Helper()
	r.clock, r.offset = r.clock.Add(time.Millisecond), r.offset+1
	m.Origin, m.Partition, m.Offset, m.TimestampMS = r.connector, r.partition, r.offset, r.clock.UnixMilli()
	m.Topic = r.topicPrefix + m.Topic
	if c, ok := m.Value.(*record.ChangeEvent); ok {
		c.Source.TimeMS = m.TimestampMS
	}
	if r.held != nil {
		*r.held = append(*r.held, m)
		return
	}
	r.must(r.try(m))
}

func (r *eventRun) try(m message) error {
	for r.notes.failed = map[string]bool{}; ; r.stop() {
		if r.task == nil {
			r.start()
		}
		r.notes.armed = r.crashes && m.event != nil
		err := r.deliver(m)
		if r.notes.armed = false; err == nil {
			r.log = append(r.log, m)
		}
		if !errors.Is(err, errCrash) {
			return err
		}
	}
}

// hold returns the messages that write sends, without delivering them.
func (r *eventRun) hold(write func()) (held []message) {
	r.held = &held
	write()
	r.held = nil
	return held
}

// catchUp delivers held messages.
func (r *eventRun) catchUp(held []message) {
	r.t.Helper()
	for _, m := range held {
		if _, durable := r.task.(connectors.Durable); durable {
			m.Partition = connectors.CatchUpPartitions
		}
		r.must(r.try(m))
	}
}

// settle makes all delivered rows visible.
func (r *eventRun) settle() {
	if r.crashes {
		r.stop()
		r.start()
	}
	if g, ok := r.task.(connectors.Gatherer); ok {
		g.Finish()
		r.must(r.task.Flush(r.t.Context()))
	}
}

// expect checks the values of a column, in any order.
func (r *eventRun) expect(table, column string, want ...string) {
	r.t.Helper()
	r.settle()
	if got := r.Column(r.t, r.prefix+table, column); !slices.Equal(normalized(got), normalized(want)) {
		r.t.Fatalf("column %s of table %s has %q, want %q", column, table, got, want)
	}
}

// expectColumns checks a table's columns, except the sink's own. Without columns, the table must not exist.
func (r *eventRun) expectColumns(table string, want ...string) {
	r.t.Helper()
	r.settle()
	var got []string
	for _, name := range r.Columns(r.t, r.prefix+table) {
		if name, _, aside := strings.Cut(name, "__old_"); aside {
			got = append(got, name+"__old")
		} else if !strings.HasPrefix(name, "_") {
			got = append(got, name)
		}
	}
	if !slices.Equal(normalized(got), normalized(want)) {
		r.t.Fatalf("table %s has the columns %q, want %q", table, got, want)
	}
}

// expectFinding checks that a finding names the table and contains a text, and withdraws all findings.
func (r *eventRun) expectFinding(table, text string) {
	r.t.Helper()
	if all := fmt.Sprint(slices.Collect(maps.Values(r.findings))); !strings.Contains(all, r.prefix+table) ||
		!strings.Contains(all, text) {
		r.t.Fatalf("the findings are %s, want one of table %s with %q", all, table, text)
	}
	clear(r.findings)
}

// sourceTable is a table of the source.
type sourceTable struct {
	r          *eventRun
	table      *record.Table
	definition *connectors.TableDefinition
	reloads    int
	reload     string
	// mark changes each event, unless it is nil.
	mark func(*connectors.TableEvent)
	// order is the guard.MarkHeader of each row, unless it is empty.
	order string
}

// create describes and loads a new table. The name may begin with a database. See define for the columns.
func (r *eventRun) create(name, columns string, rows ...[]any) *sourceTable {
	r.t.Helper()
	s := r.declare(name, columns)
	s.load(rows...)
	return s
}

func (r *eventRun) declare(name, columns string) *sourceTable {
	database := "shop"
	if before, after, ok := strings.Cut(name, "."); ok {
		database, name = before, after
	}
	s := &sourceTable{
		r: r, table: &record.Table{Database: database, Name: r.prefix + name},
		definition: &connectors.TableDefinition{ID: fmt.Sprint(database, name, r.offset), Dialect: "mysql"},
	}
	return s.define(columns)
}

// define changes the columns without an event. They have the form "ID NAME TYPE", separated by "; ". A name that ends
// with * is in the key. A type may end with =VALUE, which older rows have got.
func (s *sourceTable) define(columns string) *sourceTable {
	s.table = &record.Table{Database: s.table.Database, Name: s.table.Name}
	s.definition = &connectors.TableDefinition{ID: s.definition.ID, Dialect: s.definition.Dialect}
	for i, text := range strings.Split(columns, "; ") {
		words := strings.SplitN(text, " ", 3)
		decl, value, added := strings.Cut(words[2], "=")
		c := record.ParseCanalType(decl)
		c.Name, c.Default, c.HasDefault, c.Added = strings.TrimSuffix(words[1], "*"), value, added, added
		if c.Nullable = c.Name == words[1]; !c.Nullable {
			s.table.Key = append(s.table.Key, i)
		}
		id, _ := strconv.Atoi(words[0])
		s.table.Columns = append(s.table.Columns, c)
		s.definition.Columns = append(s.definition.Columns, connectors.ColumnDefinition{ID: id, Name: c.Name, Type: decl})
	}
	return s
}

func (s *sourceTable) topic() string { return "src." + s.table.Database + "." + s.table.Name }

func (s *sourceTable) sample() record.Record {
	row := slices.Repeat(record.Row{record.Text([]byte("1"))}, len(s.table.Columns))
	return record.Record{Topic: s.topic(), Value: &record.ChangeEvent{Table: s.table, Op: record.OpCreate, After: row}}
}

func (s *sourceTable) event(kind connectors.TableEventKind) {
	s.r.t.Helper()
	m := message{s.sample(), &connectors.TableEvent{
		Kind: kind, Reload: s.reload, Definition: s.definition, Name: s.table.Database + "." + s.table.Name,
		Connector: "source of " + s.r.connector, Origin: s.topic(), Partitions: max(s.r.partitions, 1),
		Stream: s.r.partitions == 0,
	}}
	if kind == connectors.TableDropped {
		m.Value = nil
	}
	if kind == connectors.TableReloadEnded && s.reloads > 1 {
		m.event.Cause = "was read again"
	}
	if s.mark != nil {
		s.mark(m.event)
	}
	s.r.send(m)
}

func (s *sourceTable) alter(columns string) {
	s.r.t.Helper()
	s.define(columns).event(connectors.TableDescribed)
}

func (s *sourceTable) rename(name string) {
	s.r.t.Helper()
	s.table = new(*s.table)
	s.table.Name = s.r.prefix + name
	s.event(connectors.TableDescribed)
}

func (s *sourceTable) begin() {
	s.r.t.Helper()
	s.reloads++
	s.reload = fmt.Sprint(s.r.connector, s.definition.ID, "-", s.reloads)
	s.event(connectors.TableReloadBegun)
}

func (s *sourceTable) end() {
	s.r.t.Helper()
	s.event(connectors.TableReloadEnded)
	s.reload = ""
}

func (s *sourceTable) load(rows ...[]any) {
	s.r.t.Helper()
	s.begin()
	for _, values := range rows {
		s.change(record.OpRead, values)
	}
	s.end()
}

func (s *sourceTable) put(values ...any) {
	s.r.t.Helper()
	s.change(record.OpUpdate, values)
}

// remove deletes a row by the first columns, as PostgreSQL logs it.
func (s *sourceTable) remove(key ...any) {
	s.r.t.Helper()
	s.change(record.OpDelete, key)
}

// change sends a row. It fills in the column "shard".
func (s *sourceTable) change(op record.Op, values []any) {
	s.r.t.Helper()
	c := &record.ChangeEvent{Table: s.table, Op: op, After: make(record.Row, len(s.table.Columns))}
	if s.table.Columns[0].Name == "shard" {
		values = append([]any{s.topic()}, values...)
	}
	for i, v := range values {
		c.After[i] = datumOf(v)
	}
	if op == record.OpDelete {
		c.Before, c.After = c.After, nil
	}
	m := message{Topic: s.topic(), Value: c}
	if s.order != "" {
		m.Headers = []record.Header{record.TextHeader(guard.MarkHeader, s.order)}
	}
	s.r.send(m)
}
