package cdc_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	_ "github.com/millrace/millrace/connectors/mysqlcdc"
	_ "github.com/millrace/millrace/connectors/postgrescdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// capture runs a source with the keys of a pipeline, and keeps a replica and the stored offsets.
type capture struct {
	*replica
	db       *sql.DB
	postgres bool
	schema   string
	config   map[string]string
	task     connectors.SourceTask
	stored   map[string][]byte
	state    memoryState
	// token is that of the last signal. atEnd runs after each batch that ends between transactions.
	token int64
	atEnd func()
	// reported has the last value of each key of the detail, and the findings of each check, as text.
	reported sync.Map
	// added are further sinks. They have started to read the stream after the first one.
	added []*replica
	// dropCause is the cause of the last drop.
	dropCause string
	// seen has the changes, without their rows.
	seen []record.ChangeEvent
	// gaps is TaskContext.Gaps. ended has the last end of each table's reload.
	gaps  func(connectors.Gap)
	ended map[string]*connectors.TableEvent
	// begun and answer are the last beginning of a reload, and the last sync event.
	begun, answer *connectors.TableEvent
	// names has the notes of noteNames.
	names []string
}

func newCapture(t *testing.T) *capture {
	return &capture{
		replica: newReplica(t, "first"), stored: map[string][]byte{}, state: memoryState{},
		ended: map[string]*connectors.TableEvent{},
		config: map[string]string{
			"topic.prefix": "s", "stream.topic": "stream", "table.events.enabled": "true", "snapshot.mode": "when_needed",
		},
	}
}

var allServers = []string{"postgres", "mariadb", "mysql"}

// on runs a test on a new database of each server, with a user who has only the privileges of the guide.
func on(t *testing.T, servers []string, test func(c *capture)) {
	t.Parallel()
	for _, server := range servers {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			c := newCapture(t)
			c.postgres = server == "postgres"
			user := strings.ReplaceAll(testkit.UniqueName("u"), "-", "_")
			c.set("name", user, "database.user", user, "database.password", "secret")
			switch server {
			case "postgres":
				c.usePostgres(testkit.PostgreSQL(t), user)
			case "mariadb":
				c.useMySQL(testkit.MariaDB(t), user)
			case "minimal":
				c.useMySQL(testkit.Instance(t, "mariadb", "binlog_row_metadata=NO_LOG"), user)
			default:
				c.useMySQL(testkit.MySQL(t), user)
				c.exec("GRANT LOCK TABLES ON *.* TO " + user)
			}
			defer c.stop()
			test(c)
		})
	}
}

func (c *capture) usePostgres(s testkit.Postgres, user string) {
	admin, name := s.Database(c.t)
	c.db, c.schema = admin, "public"
	c.exec("CREATE ROLE "+user+" LOGIN REPLICATION PASSWORD 'secret'", "GRANT CREATE ON DATABASE "+name+" TO "+user,
		"GRANT ALL ON SCHEMA public TO "+user)
	var err error
	c.db, err = sql.Open("pgx", fmt.Sprintf("postgres://%s:secret@%s/%s?default_query_exec_mode=exec",
		user, s.Addr, name))
	c.check(err)
	c.t.Cleanup(func() {
		c.db.Close()
		admin.Exec("DROP OWNED BY " + user + "; DROP ROLE " + user)
	})
	c.set("connector.class", "postgres", "database.hostname", s.Host(), "database.port", s.Port(),
		"database.dbname", name, "publish.via.partition.root", "true")
}

func (c *capture) useMySQL(s testkit.Server, user string) {
	c.db, c.schema = testkit.Database(c.t, s)
	c.exec("CREATE USER "+user+" IDENTIFIED BY 'secret'",
		"GRANT SELECT, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO "+user)
	c.t.Cleanup(func() { c.db.Exec("DROP USER " + user) })
	c.set("connector.class", "mysql", "database.hostname", s.Host(), "database.port", s.Port(),
		"database.include.list", c.schema, "cascade.mode", "describe")
}

func (c *capture) set(pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		c.config[pair[0]] = pair[1]
	}
}

func (c *capture) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// either returns the SQL for the server's dialect.
func (c *capture) either(postgres, mysql string) string {
	if c.postgres {
		return postgres
	}
	return mysql
}

func (c *capture) exec(statements ...string) {
	c.t.Helper()
	for _, s := range statements {
		if _, err := c.db.Exec(s); err != nil {
			c.t.Fatalf("%s: %v", s, err)
		}
	}
}

func (c *capture) newTask() connectors.SourceTask {
	plugin, _ := connectors.Lookup(c.config["connector.class"])
	return plugin.NewSource()
}

func (c *capture) start() {
	if c.task != nil {
		return
	}
	c.t.Log("start")
	c.task = c.newTask()
	c.check(c.task.Open(c.t.Context(), connectors.SourceContext{
		Connector: c.config["name"], Config: c.config, Logger: testkit.Logger(c.t), Gaps: c.gaps,
		Findings: func(check string, list []connectors.Finding) { c.reported.Store(check, fmt.Sprint(list)) },
		Report: func(detail map[string]string) {
			for key, value := range detail {
				c.reported.Store(key, value)
			}
		},
		Whole: true,
		State: func(context.Context) (connectors.State, error) { return maps.Clone(c.state), nil },
		Offset: func(_ context.Context, partition map[string]any) (position map[string]any, err error) {
			if raw := c.stored[fmt.Sprint(partition)]; raw != nil {
				err = json.Unmarshal(raw, &position)
			}
			return position, err
		},
	}))
}

// stop ends the task as a crash does: the batches that were not polled are lost.
func (c *capture) stop() {
	if c.task != nil {
		c.t.Log("stop")
		c.task.Close()
		c.task = nil
	}
}

// poll applies and commits at most one batch.
func (c *capture) poll(wait time.Duration) {
	c.start()
	ctx, cancel := context.WithTimeout(c.t.Context(), wait)
	defer cancel()
	b, err := c.task.Poll(ctx)
	if err != nil && ctx.Err() != nil {
		return
	}
	c.check(err)
	defer b.Release()
	for _, r := range b.Records {
		if e, ok := r.Value.(*connectors.TableEvent); ok {
			c.noteEvent(e)
			c.noteNames(e, r.Headers)
		}
		if e, ok := r.Value.(*record.ChangeEvent); ok {
			c.seen = append(c.seen, record.ChangeEvent{Table: e.Table, Op: e.Op, Source: e.Source})
		}
		c.apply(r)
		for _, sink := range c.added {
			sink.apply(r)
		}
	}
	if !b.Within && c.atEnd != nil {
		c.atEnd()
	}
	for _, o := range append(b.Notes, b.Offset) {
		c.stored[fmt.Sprint(o.Partition)], err = json.Marshal(o.Position)
		c.check(err)
	}
	for _, e := range b.State {
		c.state.Put(e)
	}
	c.check(c.task.Committed(c.t.Context(), b.Offset))
}

func (c *capture) noteEvent(e *connectors.TableEvent) {
	switch e.Kind {
	case connectors.TableDropped:
		c.dropCause = e.Cause
	case connectors.TableReloadBegun:
		c.begun = e
	case connectors.TableReloadEnded:
		c.ended[e.Table.Name] = e
	case connectors.StreamSynced:
		c.answer = e
	default:
	}
}

func (c *capture) until(what string, done func() bool) {
	c.t.Helper()
	for deadline := testkit.Deadline(90 * time.Second); !done(); c.poll(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("no %s; the offset is %s", what, c.stored["map[server:s]"])
		}
	}
}

func (c *capture) sync() {
	c.t.Helper()
	c.start()
	c.token++
	c.check(c.task.(connectors.Signaler).Signal(c.t.Context(), "sync", fmt.Sprintf(`{"token":%d}`, c.token)))
	c.until("answer to the signal", func() bool { return c.synced == c.token })
}

// query returns a row of empty values, and then the rows of the answer.
func (c *capture) query(query string) (out []map[string]string) {
	rows, err := c.db.Query(query)
	c.check(err)
	defer rows.Close()
	names, _ := rows.Columns()
	into := make([]any, len(names))
	for i := range into {
		into[i] = new(sql.NullString)
	}
	for {
		values := map[string]string{}
		for i, name := range names {
			values[name] = into[i].(*sql.NullString).String
		}
		if out = append(out, values); !rows.Next() {
			c.check(rows.Err())
			return out
		}
		c.check(rows.Scan(into...))
	}
}

// equal checks that the replica has exactly the database's tables and rows at the answer to one signal. Tables whose
// names begin with an underscore must be missing.
func (c *capture) equal() {
	c.t.Helper()
	c.sync()
	extra := maps.Clone(c.tables)
	list := "SELECT table_name AS t FROM information_schema.tables WHERE LEFT(table_name, 1)<>'_' AND table_schema="
	for _, table := range c.query(list + "'" + c.schema + "'")[1:] {
		name := table["t"]
		if delete(extra, name); c.tables[name] == nil {
			c.t.Fatalf("table %s has no copy", name)
		}
		var want []string
		for _, values := range c.query("SELECT * FROM " + c.schema + "." + name) {
			want = append(want, fmt.Sprint(values))
		}
		slices.Sort(want[1:])
		if got := c.tables[name].content(); !slices.Equal(got, want) {
			c.t.Fatalf("table %s differs:\n got %.300s\nwant %.300s", name, got, want)
		}
	}
	for name := range extra {
		c.t.Fatalf("the source has no table %s", name)
	}
}

// change runs statements, and checks the replica.
func (c *capture) change(statements ...string) {
	c.t.Helper()
	c.exec(statements...)
	c.equal()
}

// streams is change for statements that must not reload a table.
func (c *capture) streams(table string, statements ...string) {
	c.t.Helper()
	before := c.reloads[table]
	if c.change(statements...); c.reloads[table] != before {
		c.t.Errorf("table %s was reloaded after %q", table, statements)
	}
}
