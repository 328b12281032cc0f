package systest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// postgresVariants are the settings that PostgreSQL's workload is captured with.
var postgresVariants = map[string]map[string]string{
	"schemas": {"value.converter.schemas.enable": "true", "key.converter.schemas.enable": "true", "provide.transaction.metadata": "true", "skipped.operations": "none"},
	"strings": {
		"decimal.handling.mode": "string", "binary.handling.mode": "base64", "time.precision.mode": "connect", "interval.handling.mode": "string",
		"tombstones.on.delete": "false", "value.converter.schemas.enable": "true",
	},
	"shaped": {
		"decimal.handling.mode": "double", "binary.handling.mode": "hex", "time.precision.mode": "isostring",
		"message.key.columns": "(.*).t_pair:v;(.*).t_nokey:a", "column.exclude.list": "(.*).t_num.s,(.*).t_str.x", "column.truncate.to.2.chars": "(.*).t_str.v",
		"column.mask.with.3.chars": "(.*).t_full.v", "value.converter.replace.null.with.default": "false", "value.converter.decimal.format": "NUMERIC",
	},
}

// TestDebeziumPostgres is TestDebezium for PostgreSQL.
func TestDebeziumPostgres(t *testing.T) {
	t.Parallel()
	for _, v := range slices.Sorted(maps.Keys(postgresVariants)) {
		t.Run(v, func(t *testing.T) {
			t.Parallel()
			const class = "io.debezium.connector.postgresql.PostgresConnector"
			likeDebeziumPostgres(t, newDebeziumNode(t), v, class, postgresJustifications)
		})
	}
}

// checkStop deletes the connector of the database db, and checks that its task frees the slot by itself.
// Debezium's task reads its offsets while it stops.
func (n debeziumNode) checkStop(ctx context.Context, t *testing.T, conn *sql.Conn, db string) {
	t.Helper()
	if err := n.cluster.Delete(ctx, db); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the task frees its slot", func() error {
		const query = "select exists(select from pg_replication_slots where slot_name = $1 and active)"
		var active bool
		if err := conn.QueryRowContext(ctx, query, "p"+db).Scan(&active); err != nil || !active {
			return err
		}
		return errors.New("the slot is active")
	})
	if strings.Contains(n.process.Log(math.MaxInt64), "the worker kills the plugin's program") {
		t.Error("the task did not stop, so the worker killed the program of all plugins")
	}
}

func likeDebeziumPostgres(t *testing.T, node debeziumNode, variant, class string, justifications []justification) {
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	conn, err := db.Conn(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	rows := func(k int) {
		for _, s := range statements(t, "debezium-postgres", "rows.sql") {
			if _, err := conn.ExecContext(ctx, strings.ReplaceAll(s, "(K+", fmt.Sprintf("(%d+", k))); err != nil {
				t.Fatalf("%s: %v", s, err)
			}
		}
	}
	for _, s := range statements(t, "debezium-postgres", "types.sql") {
		script(ctx, t, conn, s)
	}
	rows(0)
	config := map[string]string{
		"connector.class": class, "database.hostname": srv.Host(), "database.port": srv.Port(), "database.user": srv.User,
		"database.password": srv.Password, "database.dbname": name, "database.sslmode": "disable", "plugin.name": "pgoutput", "schema.include.list": "public",
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
		"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false", "poll.interval.ms": "50", "publication.autocreate.mode": "filtered",
	}
	maps.Copy(config, postgresVariants[variant])
	ours := node.system(ctx, t, name)
	all := []*system{&ours}
	if url := testkit.Connect(t); url != "" {
		all = append(all, connect(t, url, name, "postgres"))
	} else if *rewriteDebezium {
		t.Fatal("-debezium needs Java")
	}
	for _, s := range all {
		c := maps.Clone(config)
		c["topic.prefix"], c["slot.name"], c["publication.name"] = s.prefix, s.prefix[:1]+name, s.prefix[:1]+name
		if s != &ours { // Kafka Connect has only plugins.
			c["connector.class"] = strings.TrimPrefix(class, "java:")
		}
		if s == &ours && !strings.HasPrefix(class, "java:") {
			c["snapshot.new.tables"] = "off" // Debezium does not read a table again after ALTER COLUMN … TYPE
		}
		s.post(c)
	}
	for _, s := range all {
		s.wait(ctx, t, "public.t_uniq", 2)
	}
	rows(100)
	for _, s := range statements(t, "debezium-postgres", "work.sql") {
		script(ctx, t, conn, s)
	}
	for _, s := range all {
		s.wait(ctx, t, "public.t_pair", -1)
	}
	path := filepath.Join("testdata", "debezium-postgres", variant+".json")
	got := ours.read(ctx, t, name)
	defer node.checkStop(ctx, t, conn, name)
	if len(all) > 1 {
		theirs := all[1].read(ctx, t, name)
		if *rewriteDebezium {
			storeExpected(t, path, theirs)
		}
		compareTopics(t, theirs, got, justifications)
		return
	}
	ours.compareWithStored(ctx, t, name, path, got, justifications)
}

var postgresJustifications = []justification{
	{regexp.MustCompile(`\.source\.snapshot$`), "first", "true", "tables are read side by side and in parts: which row is the first or the last is not known when it is written"},
	{regexp.MustCompile(`\.source\.snapshot$`), "first_in_data_collection", "true", "as above"},
	{regexp.MustCompile(`\.source\.snapshot$`), "last_in_data_collection", "true", "as above"},
	{regexp.MustCompile(`\.source\.snapshot$`), "last", "true", "as above"},
	{regexp.MustCompile(`\.source\.txId$`), "<txId>", "<nil>", "rows that are read belong to no transaction of the log; Debezium tells that of its own query"},
	{regexp.MustCompile(`/ea\.items\.optional$`), "false", "true", "arrays of enums can hold NULL, too"},
	{regexp.MustCompile(`/id\.default$`), "0", "have none", "a sequence is no default of 0"},
	{regexp.MustCompile(`/v\.default$|\.before\.v$`), "x", "x'y", "Debezium cuts defaults at an apostrophe"},
	{regexp.MustCompile(`\.after\.m$`), "1234.5", "1234.50", "money has two digits"},
	{regexp.MustCompile(`\.after\.ts3$`), "-62135769600000", "-62135596800000", "Debezium's snapshot counts the first years by the Julian calendar, its stream and the server do not"},
	{regexp.MustCompile(`\.after\.ts3$`), "0000-12-30T00:00:00Z", "0001-01-01T00:00:00Z", "as above"},
	{regexp.MustCompile(`\.after\.d$`), "-622191234", "2147483647", "the date infinity is the last day that the form has; Debezium's is another one in the snapshot and in the stream"},
	{regexp.MustCompile(`\.after\.d$`), "-2147472692", "2147483647", "as above"},
	{regexp.MustCompile(`\.after\.d$`), "", "infinity", "as above, with time.precision.mode=isostring"},
	{regexp.MustCompile(`\.after\.ts3?$`), "", "infinity", "infinity is no day of a year"},
	{regexp.MustCompile(`\.after\.ts3$`), "", "-infinity", "as above"},
	{regexp.MustCompile(`\.after\.bigb$`), "<nil>", "__debezium_unavailable_value", "a value that is not in the log is not NULL, whatever binary.handling.mode is"},
	{regexp.MustCompile(`\.after\.(da|fa)$`), "<nil>", "", "as above: of some arrays Debezium has no form for that, of days it depends on time.precision.mode"},
}
