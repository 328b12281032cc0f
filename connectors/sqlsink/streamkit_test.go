package sqlsink

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// feed delivers a stream topic to a sink with the settings of a pipeline.
type feed struct {
	server
	t        testing.TB
	task     *task
	config   map[string]string
	epoch    uint64
	offset   int64
	findings map[string][]connectors.Finding
	detail   map[string]string
	// crashes makes each event fail at a later step in each attempt, and restarts the task.
	crashes bool
	// cause is that of the next events.
	cause string
}

// limited returns the server with a new user, who has only the privileges in the guide.
func (s server) limited(t *testing.T) (_ server, user string) {
	u, _ := url.Parse(s.url)
	user = "u" + sqldb.ShortHash(testkit.UniqueName("user"))
	undo := "DROP USER " + user
	if s.kind == "postgres" {
		undo = "DROP OWNED BY " + user + " CASCADE; " + undo
		s.exec(t, "CREATE USER "+user+" PASSWORD 'p'", "GRANT CREATE ON SCHEMA public TO "+user,
			`GRANT CREATE ON DATABASE "`+u.Path[1:]+`" TO `+user)
	} else {
		s.exec(t, "CREATE USER "+user+" IDENTIFIED BY 'p'", "GRANT ALL ON * TO "+user)
	}
	t.Cleanup(func() { s.db.Exec(undo) })
	u.User = url.UserPassword(user, "p")
	s.url = u.String()
	return s, user
}

func newFeed(t testing.TB, s server, more ...string) *feed {
	f := &feed{server: s, t: t, config: map[string]string{
		"name": t.Name(), URL: s.url, Evolution: "evolve", TruncateEnabled: "true", tables.RenameEnabled: "true",
		tables.RetypeEnabled: "true", tables.KeylessEnabled: "true", ZeroDates: "null", tables.NULBytes: "replace",
	}}
	for pair := range slices.Chunk(more, 2) {
		f.config[pair[0]] = pair[1]
	}
	f.restart()
	t.Cleanup(func() { f.task.Close() })
	return f
}

// restart replaces the task, and returns the committed offset.
func (f *feed) restart() int64 {
	f.t.Helper()
	if f.task != nil {
		f.task.Close()
	}
	f.task, f.epoch, f.findings = &task{}, f.epoch+1, map[string][]connectors.Finding{}
	f.must(f.task.Open(f.t.Context(), connectors.TaskContext{
		Connector: f.config["name"], Epoch: f.epoch, Config: f.config, Logger: slog.New(slog.DiscardHandler),
		Findings: func(check string, list []connectors.Finding) { f.findings[check] = list },
		Report:   func(detail map[string]string) { f.detail = detail },
	}))
	offsets, err := f.task.Offsets(f.t.Context(), []connectors.TopicPartition{tp0})
	f.must(err)
	return offsets[tp0]
}

func (f *feed) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// sourceTable is a version of a source's table.
type sourceTable struct {
	*record.Table
	def *connectors.TableDefinition
}

// declare makes a table of columns such as "1 *id int": an ID, a name with a star for the key, and a type.
func declare(id, name string, columns ...string) sourceTable {
	s := sourceTable{&record.Table{Database: "d", Name: name}, &connectors.TableDefinition{ID: id, Dialect: "mysql"}}
	for i, spec := range columns {
		parts := strings.SplitN(spec, " ", 3)
		c := record.ParseCanalType(parts[2])
		var inKey bool
		if c.Name, inKey = strings.CutPrefix(parts[1], "*"); inKey {
			s.Key = append(s.Key, i)
		}
		number, _ := strconv.Atoi(parts[0])
		s.Columns = append(s.Columns, c)
		s.def.Columns = append(s.def.Columns, connectors.ColumnDefinition{ID: number, Name: c.Name, NotNull: inKey})
	}
	return s
}

func datums(values ...any) (row record.Row) {
	for _, v := range values {
		switch v := v.(type) {
		case int:
			row = append(row, record.Int(int64(v)))
		case string:
			row = append(row, text(v))
		case record.Datum:
			row = append(row, v)
		default:
			row = append(row, record.Null())
		}
	}
	return row
}

func (s sourceTable) insert(values ...any) *record.ChangeEvent {
	return event(record.OpCreate, s.Table, datums(values...)...)
}

func (s sourceTable) delete(values ...any) *record.ChangeEvent {
	return event(record.OpDelete, s.Table, datums(values...)...)
}

// update takes the old values, and then the new ones.
func (s sourceTable) update(values ...any) *record.ChangeEvent {
	row, n := datums(values...), len(s.Columns)
	return &record.ChangeEvent{Table: s.Table, Op: record.OpUpdate, Before: row[:n], After: row[n:]}
}

func (f *feed) record(c *record.ChangeEvent) record.Record {
	f.offset++
	c.Source.TimeMS = 1_700_000_000_000
	topic := "p." + c.Table.Database + "." + c.Table.Name
	return record.Record{Topic: topic, Origin: tp0.Topic, Offset: f.offset, Value: c}
}

func (f *feed) put(changes ...*record.ChangeEvent) *task {
	f.t.Helper()
	var list []record.Record
	for _, c := range changes {
		list = append(list, f.record(c))
	}
	f.must(f.task.Put(f.t.Context(), list))
	return f.task
}

func (f *feed) write(changes ...*record.ChangeEvent) {
	f.t.Helper()
	f.must(f.put(changes...).Flush(f.t.Context()))
}

// expiring is a context that ends after a number of uses.
type expiring struct {
	context.Context
	cancel func()
	uses   atomic.Int64
}

func (e *expiring) Done() <-chan struct{} {
	if e.uses.Add(-1) < 0 {
		e.cancel()
	}
	return e.Context.Done()
}

func (f *feed) tryEvent(kind connectors.TableEventKind, s sourceTable, reload string) error {
	r := f.record(event(record.OpCreate, s.Table, make(record.Row, len(s.Columns))...))
	if kind == connectors.TableDropped {
		r.Value = nil
	}
	e := connectors.TableEvent{
		Kind: kind, Reload: reload, Definition: s.def, Name: s.Database + "." + s.Name, Origin: r.Topic, Connector: "source",
		Cause: f.cause, Partitions: 1, Stream: true, Within: f.task.stream != nil && f.task.stream.txn.staged,
	}
	for uses := int64(2); f.crashes; uses += 2 {
		inner, cancel := context.WithCancel(f.t.Context())
		ctx := &expiring{Context: inner, cancel: cancel}
		ctx.uses.Store(uses)
		if _, err := f.task.FollowTable(ctx, e, &r); ctx.Err() == nil {
			return err
		}
		if f.restart() > r.Offset {
			return nil
		}
	}
	_, err := f.task.FollowTable(f.t.Context(), e, &r)
	return err
}

func (f *feed) event(kind connectors.TableEventKind, s sourceTable, reload string) {
	f.t.Helper()
	f.must(f.tryEvent(kind, s, reload))
}

func (f *feed) describe(list ...sourceTable) {
	f.t.Helper()
	for _, s := range list {
		f.event(connectors.TableDescribed, s, "")
	}
}

func (f *feed) load(s sourceTable, rows ...*record.ChangeEvent) {
	f.t.Helper()
	id := fmt.Sprint(f.offset)
	f.event(connectors.TableReloadBegun, s, id)
	f.write(rows...)
	f.event(connectors.TableReloadEnded, s, id)
}

// want compares the sorted rows of a query. Colons separate values, and null is empty.
func (f *feed) want(query, want string) {
	f.t.Helper()
	rows, err := f.db.Query(query)
	f.must(err)
	defer rows.Close()
	var got []string
	for columns, _ := rows.Columns(); rows.Next(); {
		values, into := make([][]byte, len(columns)), make([]any, len(columns))
		for i := range into {
			into[i] = &values[i]
		}
		f.must(rows.Scan(into...))
		got = append(got, string(bytes.Join(values, []byte(":"))))
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		f.t.Errorf("%s: got %q, want %q", query, strings.Join(got, " "), want)
	}
}

func (f *feed) schema() string {
	if f.kind == "postgres" {
		return "'public'"
	}
	return "DATABASE()"
}

// wantTables counts the tables whose names match a pattern.
func (f *feed) wantTables(pattern, count string) {
	f.t.Helper()
	f.want("SELECT COUNT(*) FROM information_schema.tables WHERE table_schema="+f.schema()+
		" AND table_name LIKE '"+pattern+"'", count)
}

func (f *feed) wantFindings(n int) {
	f.t.Helper()
	if len(f.findings["copies"]) != n {
		f.t.Errorf("findings: %v, want %d", f.findings, n)
	}
}
