package systest

import (
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// tablesOf is a database whose tables are compared by its own answers.
type tablesOf struct {
	*sql.DB
	schema string // as SQL
	url    string
	source map[string]string // the config of a source of it
	name   string            // of the schema, in topics and signals
}

func mariaTables(t *testing.T, prefix string) tablesOf {
	t.Helper()
	srv := testkit.MariaDB(t)
	db, name := testkit.Database(t, srv)
	url := fmt.Sprintf("mysql://%s:%s@%s/%s", srv.User, srv.Password, srv.Addr, name)
	source := sourceConfig(srv, name, prefix)
	delete(source, "table.include.list")
	return tablesOf{db, "DATABASE()", url, source, name}
}

func postgresTables(t *testing.T, prefix string) tablesOf {
	t.Helper()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	return tablesOf{db, "'public'", srv.WithDatabase(name), map[string]string{
		"connector.class": "postgres", "database.hostname": srv.Host(), "database.port": srv.Port(),
		"database.user": srv.User, "database.password": srv.Password, "database.dbname": name,
		"database.sslmode": "disable", "topic.prefix": prefix, "slot.name": "s_" + name,
	}, "public"}
}

func (d tablesOf) run(t *testing.T, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := d.ExecContext(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

func (d tablesOf) texts(query string) (out []string, err error) {
	rows, err := d.Query(query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		if err := rows.Scan(&text); err != nil {
			return nil, err
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return out, rows.Err()
}

// dump returns all tables with their columns and rows, except the sink's two permanent tables.
func (d tablesOf) dump() (string, error) {
	where := " WHERE table_schema=" + d.schema
	names, err := d.texts("SELECT table_name FROM information_schema.tables" + where +
		" AND table_name NOT IN ('millrace_offsets', 'millrace_tables')")
	var out strings.Builder
	for _, name := range names {
		columns, err := d.texts("SELECT column_name FROM information_schema.columns" + where +
			" AND table_name='" + name + "'")
		if err != nil {
			return "", err
		}
		rows, err := d.texts("SELECT concat_ws('|', " + strings.Join(columns, ",") + ") FROM " + name)
		if err != nil {
			return "", err
		}
		fmt.Fprintln(&out, name, columns, rows)
	}
	return out.String(), err
}

func (d tablesOf) becomes(t *testing.T, what string, want func() (string, error)) {
	t.Helper()
	testkit.Eventually(t, 45*time.Second, what, func() error {
		wanted, err := want()
		if err != nil {
			return err
		}
		got, err := d.dump()
		if err == nil && got != wanted {
			err = fmt.Errorf("the copy has\n%.1500s\nwant\n%.1500s", got, wanted)
		}
		return err
	})
}

func plus(config map[string]string, pairs ...string) map[string]string {
	config = maps.Clone(config)
	for pair := range slices.Chunk(pairs, 2) {
		config[pair[0]] = pair[1]
	}
	return config
}

func insertRange(table string, from, to int) string {
	var rows []string
	for id := from; id <= to; id++ {
		rows = append(rows, fmt.Sprintf("(%d,'v%d')", id, id))
	}
	return "INSERT INTO " + table + " VALUES " + strings.Join(rows, ",")
}

func statusSays(t *testing.T, c fleet.Cluster, connector, text string, want bool) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, "the status of "+connector, func() error {
		status, err := c.Progress(t.Context(), connector)
		got := fmt.Sprintf("%+v", status)
		if at := strings.Index(got, text); err == nil && (at >= 0) != want {
			err = fmt.Errorf("%s; want that it contains %q: %t", got[max(0, at-300):], text, want)
		}
		return err
	})
}

// TestTableEvents changes tables in ways that the log has no rows for. The copy must become equal to the source,
// although its topics have three partitions and two tasks read them.
func TestTableEvents(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs PostgreSQL, which -short leaves out")
	}
	for name, c := range map[string]struct {
		from, to func(*testing.T, string) tablesOf
		format   []string
	}{
		"MariaDB to PostgreSQL": {mariaTables, postgresTables, nil},
		"PostgreSQL to MariaDB, as Debezium's envelopes": {postgresTables, mariaTables, []string{
			"value.converter", "debezium-json", "value.converter.schemas.enable", "true",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, prefix := t.Context(), testkit.UniqueName("ev")
			from, to := c.from(t, prefix), c.to(t, "")
			for _, table := range []string{"empty", "grows", "emptied", "again", "gone", "moved", "shrinks"} {
				from.run(t, "CREATE TABLE "+table+" (id int PRIMARY KEY, v varchar(20))")
				if table != "empty" {
					from.run(t, insertRange(table, 1, 20))
				}
			}
			_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
			source := plus(plus(from.source, c.format...), "table.events.enabled", "true",
				"topic.creation.default.partitions", "3", "topic.creation.default.replication.factor", "1")
			create(ctx, t, cluster, prefix, source)
			statusSays(t, cluster, prefix, "streaming", true)
			create(ctx, t, cluster, "copy", plus(plus(map[string]string{
				"connector.class": "sql", "topics.regex": prefix + `\..*`, "connection.url": to.url, "tasks.max": "2",
				"connections.max": "2",
			}, c.format...), "schema.evolution", "evolve", "truncate.enabled", "true", "drop.enabled", "true"))
			to.becomes(t, "the first load, with the empty table", from.dump)

			from.run(t,
				"ALTER TABLE grows ADD COLUMN extra int DEFAULT 7",
				"TRUNCATE TABLE emptied", insertRange("emptied", 18, 5000),
				"DROP TABLE again", "CREATE TABLE again (id int PRIMARY KEY, w varchar(20))", insertRange("again", 19, 22),
				"DROP TABLE gone",
				"ALTER TABLE moved RENAME TO arrived",
				"ALTER TABLE shrinks RENAME COLUMN v TO renamed",
				"CREATE TABLE later (id int PRIMARY KEY)")
			if from.name == "public" { // the connector reads the catalog at its start, and then every ten seconds
				create(ctx, t, cluster, prefix, plus(source, "max.batch.size", "100"))
			}
			to.becomes(t, "the changed tables", from.dump)
			statusSays(t, cluster, prefix, "may keep rows", false)
			statusSays(t, cluster, "copy", "millrace connector snapshot", false)
		})
	}
}

// JSON without schemas has an added default only in the event's sample. It must survive a sink's rename.
func TestAddedDefaultBehindRename(t *testing.T) {
	t.Parallel()
	ctx, prefix := t.Context(), testkit.UniqueName("ev")
	from, to := mariaTables(t, prefix), mariaTables(t, "")
	from.run(t, "CREATE TABLE t (id int PRIMARY KEY, v varchar(20))", insertRange("t", 1, 1))
	_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	format := []string{"value.converter", "debezium-json", "value.converter.schemas.enable", "false"}
	create(ctx, t, cluster, prefix, plus(plus(from.source, format...), "table.events.enabled", "true"))
	create(ctx, t, cluster, "copy", plus(map[string]string{
		"connector.class": "sql", "topics.regex": prefix + `\..*`, "connection.url": to.url, "schema.evolution": "evolve",
		"transforms": "row,rename", "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
		"transforms.rename.type":    "org.apache.kafka.connect.transforms.ReplaceField$Value",
		"transforms.rename.renames": "extra:more", "table.name.format": "t",
	}, format...))
	to.becomes(t, "the first load", from.dump)
	from.run(t, "ALTER TABLE t ADD extra int DEFAULT 7")
	to.becomes(t, "the default", func() (string, error) { return "t [id more v] [1|7|v1]\n", nil })
}

// TestReloadThroughKill reloads a table behind a router while its rows change, and kills the node in the middle. Sinks
// that may not or cannot remove rows keep them, and say so.
func TestReloadThroughKill(t *testing.T) {
	t.Parallel()
	ctx, prefix := t.Context(), testkit.UniqueName("ev")
	from := mariaTables(t, prefix)
	from.run(t, "CREATE TABLE t (id int PRIMARY KEY, v varchar(20))", insertRange("t", 1, 50))
	f, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	topic := prefix + "_t"
	create(ctx, t, cluster, prefix, plus(from.source, "table.events.enabled", "true",
		"incremental.snapshot.chunk.size", "10", "transforms", "route",
		"transforms.route.type", "org.apache.kafka.connect.transforms.RegexRouter",
		"transforms.route.regex", `.*\.(.*)`, "transforms.route.replacement", prefix+"_$1"))
	statusSays(t, cluster, prefix, "streaming", true)
	create(ctx, t, cluster, "function", map[string]string{ // it fails on a message without a row
		"connector.class": "transform", "topics": topic, "transform.output.topic": prefix + "_out",
		"transform.mapping": "value.data[0].id == '0' ? drop : {'value': value}",
	})
	copies := map[string]tablesOf{}
	for name, config := range map[string][]string{
		"mirror":  {"tasks.max", "2"},
		"careful": {"truncate.enabled", "false"},
		"merged":  {"truncate.enabled", "true", "table.merge.enabled", "true"},
		"mapped": {
			"truncate.enabled", "true", "transforms", "m", "transforms.m.type", "mapping",
			"transforms.m.expression", "value.data[0].id == '0' ? drop : {'value': value}",
		},
	} {
		copies[name] = mariaTables(t, "")
		create(ctx, t, cluster, name, plus(map[string]string{
			"connector.class": "sql", "topics": topic, "connection.url": copies[name].url,
		}, config...))
	}
	for name, to := range copies {
		to.becomes(t, "the first load of "+name, from.dump)
	}
	mirror := copies["mirror"]
	signal := func(kind string) {
		t.Helper()
		s := api.Signal{Type: kind + "-snapshot", Data: fmt.Appendf(nil, `{"data-collections":["%s.t"]}`, from.name)}
		testkit.Eventually(t, 30*time.Second, s.Type, func() error { return cluster.Signal(ctx, prefix, s) })
	}
	marking := func(want bool) {
		t.Helper()
		testkit.Eventually(t, 30*time.Second, "the table of marks", func() error {
			got, err := mirror.dump()
			if err == nil && strings.Contains(got, "millrace_reload_") != want {
				err = errors.New(got)
			}
			return err
		})
	}

	signal("pause")
	signal("execute")
	marking(true)
	signal("stop")
	marking(false)
	mirror.becomes(t, "an abandoned reload removes nothing", from.dump)

	from.run(t, "TRUNCATE TABLE t", insertRange("t", 31, 90))
	marking(true)
	from.run(t, "UPDATE t SET v='changed' WHERE id%2=0", "DELETE FROM t WHERE id%7=0")
	f.Nodes[0].Kill()
	from.run(t, insertRange("t", 5, 9))
	if err := errors.Join(f.Nodes[0].Start(), f.Nodes[0].WaitReady(ctx)); err != nil { // it forgets the pause
		t.Fatal(err)
	}
	mirror.becomes(t, "the reloaded table", from.dump)
	copies["mapped"].becomes(t, "the reloaded table behind a mapping", from.dump)
	statusSays(t, cluster, prefix, "may keep rows", false)
	statusSays(t, cluster, "mirror", "may keep rows", false)
	statusSays(t, cluster, "function", "only from a topic with one partition", true)
	for name, why := range map[string]string{
		"careful": "set truncate.enabled=true", "merged": "table.merge.enabled=true",
	} {
		statusSays(t, cluster, name, why, true)
		if rows, err := copies[name].texts("SELECT v FROM t WHERE id=1"); err != nil || len(rows) != 1 {
			t.Errorf("%s has not kept its old row: %v, %v", name, rows, err)
		}
	}

	if err := cluster.Stop(ctx, "careful"); err != nil {
		t.Fatal(err)
	}
	create(ctx, t, cluster, "careful", map[string]string{
		"connector.class": "sql", "topics": topic, "connection.url": copies["careful"].url, "truncate.enabled": "true",
	})
	statusSays(t, cluster, "careful", "set truncate.enabled=true", false)
	if err := cluster.Resume(ctx, "careful"); err != nil {
		t.Fatal(err)
	}
	statusSays(t, cluster, "careful", "set truncate.enabled=true", true) // the finding outlives the task
	signal("execute")
	copies["careful"].becomes(t, "the finding's fix", from.dump)
	statusSays(t, cluster, "careful", "may keep rows", false)
}

// TestEmptyTableGetsTheTypesOfRows compares the copy of an empty table with the copy that a real row creates.
func TestEmptyTableGetsTheTypesOfRows(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs PostgreSQL, which -short leaves out")
	}
	ctx := t.Context()
	_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	copies := map[string]tablesOf{}
	for _, c := range []struct {
		open    func(*testing.T, string) tablesOf
		columns [][2]string // type and value
	}{
		{mariaTables, [][2]string{
			{"bigint unsigned", "5"},
			{"decimal(12,3) NOT NULL", "1.25"},
			{"float", "1.5"},
			{"double", "1.5"},
			{"bit(1)", "1"},
			{"bit(9)", "5"},
			{"char(3)", "'x'"},
			{"text", "'x'"},
			{"binary(4)", "'x'"},
			{"blob", "'x'"},
			{"enum('p','q')", "'q'"},
			{"set('p','q')", "'q'"},
			{"json", `'{"a":1}'`},
			{"date", "'2020-02-03'"},
			{"time(3)", "'01:02:03'"},
			{"datetime(6)", "'2020-02-03 04:05:06'"},
			{"timestamp NULL", "'2020-02-03'"},
			{"year", "2020"},
			{"point", "POINT(1,2)"},
			{"uuid", "uuid()"},
		}},
		{postgresTables, [][2]string{
			{"boolean", "true"},
			{"numeric(12,3) NOT NULL", "1.25"},
			{"numeric", "1.25"},
			{"real", "1.5"},
			{"text", "'x'"},
			{"bytea", "'x'"},
			{"jsonb", `'{"a":1}'`},
			{"date", "'2020-02-03'"},
			{"time", "'01:02:03'"},
			{"timetz", "'01:02:03+00'"},
			{"timestamp", "'2020-02-03'"},
			{"timestamptz", "'2020-02-03'"},
			{"interval", "'1 day'"},
			{"uuid", "gen_random_uuid()"},
			{"xml", "'<a/>'"},
			{"int[]", "'{1}'"},
			{"bit(3)", "'101'"},
			{"inet", "'10.0.0.1'"},
			{"point", "'(1,2)'"},
			{"point NOT NULL", "'(1,2)'"},
			{"money", "1"},
			{"int4range", "'[1,3)'"},
		}},
	} {
		from := c.open(t, "")
		columns, values := "id int PRIMARY KEY", "1"
		for i, column := range c.columns {
			columns, values = fmt.Sprintf("%s, c%02d %s", columns, i, column[0]), values+", "+column[1]
		}
		from.run(t, "CREATE TABLE no_rows ("+columns+")", "CREATE TABLE one_row ("+columns+")",
			"INSERT INTO one_row VALUES ("+values+")")
		for name, format := range map[string][]string{
			"canal":      nil,
			"schemas":    {"value.converter", "debezium-json", "value.converter.schemas.enable", "true"},
			"no_schemas": {"value.converter", "debezium-json", "value.converter.schemas.enable", "false"},
		} {
			prefix := testkit.UniqueName(from.source["connector.class"] + "_" + name)
			source := plus(from.source, "topic.prefix", prefix, "snapshot.mode", "initial_only")
			if source["slot.name"] != "" {
				source = plus(source, "slot.name", source["slot.name"]+"_"+name, "publication.name", name)
			}
			// With initial_only, descriptions follow the rows. So a real row creates the table one_row.
			create(ctx, t, cluster, prefix, plus(plus(source, format...), "table.events.enabled", "true"))
			statusSays(t, cluster, prefix, "complete", true)
			copies[prefix] = postgresTables(t, "")
			create(ctx, t, cluster, prefix+"-sink", plus(map[string]string{
				"connector.class": "sql", "topics.regex": prefix + `\..*`, "connection.url": copies[prefix].url,
			}, format...))
		}
	}
	for prefix, to := range copies {
		var types [2][]string
		for i, table := range []string{"no_rows", "one_row"} {
			testkit.Eventually(t, 30*time.Second, prefix+" creates "+table, func() (err error) {
				types[i], err = to.texts("SELECT attname || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute " +
					"WHERE attnum>0 AND attrelid='" + table + "'::regclass")
				return err
			})
		}
		if !slices.Equal(types[0], types[1]) {
			t.Errorf("%s: the empty table has\n%q, the other\n%q", prefix, types[0], types[1])
		}
	}
}

// TestTableEventsInClickHouse starts without table events, whose setting the status then names.
func TestTableEventsInClickHouse(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs ClickHouse, which -short leaves out")
	}
	ctx, prefix := t.Context(), testkit.UniqueName("ev")
	from, house := mariaTables(t, prefix), testkit.ClickHouseServer(t).Database(t)
	from.run(t, "CREATE TABLE no_rows (id int PRIMARY KEY)", "CREATE TABLE t (id int PRIMARY KEY, v text)",
		insertRange("t", 1, 2))
	f, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, cluster, prefix, from.source)
	host, port, _ := strings.Cut(house.Addr, ":")
	create(ctx, t, cluster, "copy", map[string]string{
		"connector.class": "clickhouse", "topics.regex": prefix + `\..*`, "hostname": host, "port": port, "ssl": "false",
		"database": house.Name, "username": house.User, "password": house.Password,
	})
	testkit.Eventually(t, 30*time.Second, "the status names the empty table and the setting", func() error {
		out, _ := exec.Command(bin, "connector", "status", prefix, "--url", f.Nodes[0].REST).CombinedOutput()
		if !strings.Contains(string(out), "no_rows, because") || !strings.Contains(string(out), "table.events.enabled") {
			return errors.New(string(out))
		}
		return nil
	})
	create(ctx, t, cluster, prefix, plus(from.source, "table.events.enabled", "true"))
	statusSays(t, cluster, prefix, "no_rows", false)
	statusSays(t, cluster, prefix, "streaming", true)
	has := func(table, column string) {
		t.Helper()
		testkit.Eventually(t, 45*time.Second, table+"."+column, func() error {
			if len(house.Query(t, "SELECT name FROM system.columns WHERE database=currentDatabase() AND table='"+table+
				"' AND name='"+column+"'")) == 0 {
				return errors.New("the column is missing")
			}
			return nil
		})
	}
	has("no_rows", "id")
	has("t", "id")
	from.run(t, "ALTER TABLE t ADD extra int DEFAULT 7")
	has("t", "extra")
	if got := house.Query(t, "SELECT sum(extra) FROM t FINAL"); !slices.Equal(got, []string{"14"}) {
		t.Errorf("the old rows have the sum %v in the new column, want 14", got)
	}
	from.run(t, "TRUNCATE t")
	testkit.Eventually(t, 45*time.Second, "the truncation", func() error {
		if rows := house.Query(t, "SELECT id FROM t FINAL WHERE _deleted = 0"); len(rows) > 0 {
			return fmt.Errorf("the copy still has %v", rows)
		}
		return nil
	})
}

// TestTableEventsWaitForSuspendedRows checks that an event stores no offset behind rows that the sink holds back.
func TestTableEventsWaitForSuspendedRows(t *testing.T) {
	t.Parallel()
	ctx, prefix := t.Context(), testkit.UniqueName("ev")
	from, to := mariaTables(t, prefix), mariaTables(t, "")
	from.run(t, "CREATE TABLE t (id int PRIMARY KEY, v text)", insertRange("t", 1, 9))
	to.run(t, "CREATE TABLE t (id int PRIMARY KEY)")
	broker := embeddedBroker(t)
	_, cluster := nodes(t, 1, "--brokers", broker)
	create(ctx, t, cluster, prefix, plus(from.source, "table.events.enabled", "true",
		"topic.creation.default.cleanup.policy", "compact"))
	statusSays(t, cluster, prefix, "streaming", true)
	from.run(t, "ALTER TABLE t ADD w int")
	reader, topic := system{prefix: prefix, brokers: []string{broker}}, prefix+"."+from.name+".t"
	testkit.Eventually(t, 30*time.Second, "an event behind the rows", func() error {
		last := map[int32]bool{}
		for _, m := range reader.fetch(ctx, t)[topic] {
			last[m.Partition] = m.Value == nil
		}
		if len(last) == 0 || slices.Contains(slices.Collect(maps.Values(last)), false) {
			return fmt.Errorf("partitions that end with an event: %v", last)
		}
		return nil
	})
	sink := map[string]string{
		"connector.class": "sql", "topics": topic, "connection.url": to.url, "errors.tolerance": "all",
	}
	create(ctx, t, cluster, "copy", sink)
	statusSays(t, cluster, "copy", "has suspended", true)
	stop(ctx, t, cluster, "copy")
	offsets, err := cluster.Offsets(ctx, "copy")
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range offsets.Offsets { // the rows follow the table's first description
		if at, _ := o.Offset["kafka_offset"].(float64); at > 5 {
			t.Errorf("the group's offset has passed the suspended rows: %v", o)
		}
	}
	resume(ctx, t, cluster, "copy")
	create(ctx, t, cluster, "copy", plus(sink, "schema.evolution", "evolve"))
	to.becomes(t, "the suspended rows", from.dump)
	statusSays(t, cluster, "copy", "lacks", false)
}
