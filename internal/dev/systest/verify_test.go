package systest

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify"
)

// Types of each kind of server with a value that is not NULL and not what the type begins with, and one at an edge.
var (
	mysqlThings = [][3]string{
		{"tinyint", "-3", "127"},
		{"tinyint(1)", "1", "0"},
		{"smallint unsigned", "65535", "0"},
		{"mediumint", "-8388608", "1"},
		{"int unsigned", "4294967295", "7"},
		{"int(8) unsigned zerofill", "42", "0"},
		{"bigint unsigned", "18446744073709551615", "0"},
		{"decimal(12,4)", "-1234.5600", "0"},
		{"decimal(30,0)", "123456789012345678901234567890", "-1"},
		{"float", "0.1", "-3.4e38"},
		{"double", "0.1234567890123456", "1e300"},
		{"bit(1)", "b'1'", "b'0'"},
		{"bit(12)", "b'101'", "b'0'"},
		{"char(9)", "'ab '", "''"},
		{"varchar(30)", "'é \\\\ \\t ''日本'' '", "''"},
		{"varchar(9) character set latin1", "'é'", "' '"},
		{"text", "'long\\ntext'", "''"},
		{"mediumtext", "'x'", "'ÿ'"},
		{"binary(4)", "0x0102", "0x00"},
		{"varbinary(9)", "0x00ff27", "''"},
		{"blob", "0x00010203", "''"},
		{"enum('a','b c')", "'b c'", "'a'"},
		{"set('x','y','z')", "'x,z'", "''"},
		{"json", `'{"b": [1, 2.50, null], "a": "é", "c": 1e3, "d": 0.1}'`, "'[]'"},
		{"date", "'2024-02-29'", "'1000-01-01'"},
		{"time", "'23:59:59'", "'00:00:00'"},
		{"time(3)", "'10:11:12.5'", "'10:11:12'"},
		{"datetime", "'2024-02-29 10:11:12'", "'9999-12-31 23:59:59'"},
		{"datetime(6)", "'2024-02-29 10:11:12.000001'", "'2024-02-29 10:11:12.5'"},
		{"timestamp(3) NULL", "'2024-02-29 10:11:12.25'", "'1970-01-02 00:00:00'"},
		{"year", "2024", "1901"},
		{"point", "ST_GeomFromText('POINT(1 2)')", "ST_GeomFromText('POINT(0 0)',4326)"},
	}
	postgresThings = [][3]string{
		{"boolean", "true", "false"},
		{"smallint", "-7", "0"},
		{"integer", "7", "-2147483648"},
		{"bigint", "9223372036854775807", "0"},
		{"numeric(10,2)", "-1234.50", "0"},
		{"numeric", "12345678901234567890.1234567890", "100"},
		{"real", "0.1", "3e38"},
		{"double precision", "0.1234567890123456", "-0.0"},
		{"money", "1234.5", "-3"},
		{"text", `'hé ''q'' \\ 🎁 '`, "''"},
		{"varchar(9)", "'abc '", "''"},
		{"char(5)", "'ab'", "''"},
		{"bytea", `'\x00ff27'`, "''"},
		{"uuid", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "'00000000-0000-0000-0000-000000000000'"},
		{"json", `'{"b":1,  "a":[true]}'`, "'1'"},
		{"jsonb", `'{"b": 1.50, "a": [null]}'`, "'{}'"},
		{"date", "'2024-02-29'", "'1999-12-31'"},
		{"timestamp", "'2024-02-29 10:11:12.000001'", "'2024-02-29 00:00:00'"},
		{"timestamp(0)", "'2024-02-29 10:11:12'", "'2024-01-01'"},
		{"timestamptz", "'2024-02-29 10:11:12.5+02'", "'1970-01-01 00:00:00+00'"},
		{"time", "'10:11:12.5'", "'00:00:00'"},
		{"timetz", "'10:11:12.5+05:30'", "'10:11:12+00'"},
		{"interval", "'1 year 2 mons 3 days 04:05:06.5'", "'0'"},
		{"inet", "'10.0.0.1/8'", "'::1'"},
		{"cidr", "'10.0.0.0/8'", "'1.2.3.4/32'"},
		{"macaddr", "'08:00:2b:01:02:03'", "'08:00:2b:01:02:04'"},
		{"bit(3)", "B'101'", "B'000'"},
		{"varbit(9)", "B'0101'", "B''"},
		{"integer[]", "'{1,NULL,3}'", "'{}'"},
		{"text[]", `'{a,"b \"c\", d",NULL}'`, "'{\"\"}'"},
		{"xml", "'<a>1</a>'", "'<b/>'"},
		{"int4range", "'[1,5)'", "'empty'"},
	}
)

// side is a server with a database for a test.
type side struct {
	kind, url, name string
	db              *sql.DB
	source          map[string]string
	things          [][3]string
}

func sideOf(t *testing.T, kind, prefix string) side {
	t.Helper()
	s := side{kind: kind, things: mysqlThings}
	if kind == "postgres" {
		pg := testkit.PostgreSQL(t)
		s.db, s.name = pg.Database(t)
		s.url, s.things = pg.WithDatabase(s.name), postgresThings
		s.source = map[string]string{
			"connector.class": "postgres", "database.hostname": pg.Host(), "database.port": pg.Port(), "database.user": pg.User, "database.password": pg.Password,
			"database.dbname": s.name, "database.sslmode": "disable", "topic.prefix": prefix, "slot.name": "s_" + s.name,
		}
	} else {
		srv := testkit.MySQL(t)
		if kind == "mariadb" {
			srv = testkit.MariaDB(t)
		}
		s.db, s.name = testkit.Database(t, srv)
		s.url = fmt.Sprintf("mysql://%s:%s@%s/%s", srv.User, srv.Password, srv.Addr, s.name)
		s.source = map[string]string{
			"connector.class": "mysql", "database.hostname": srv.Host(), "database.port": srv.Port(), "database.user": srv.User, "database.password": srv.Password,
			"database.include.list": s.name, "topic.prefix": prefix,
		}
	}
	s.source["topic.creation.default.partitions"], s.source["topic.creation.default.replication.factor"] = "1", "1"
	return s
}

func (s side) exec(ctx context.Context, t *testing.T, statements ...string) {
	t.Helper()
	for _, q := range statements {
		if _, err := s.db.ExecContext(ctx, q); err != nil {
			t.Fatalf("%s: %s: %v", s.kind, q, err)
		}
	}
}

// verified runs millrace verify table, which must say by its exit code whether there are differences.
func verified(ctx context.Context, t *testing.T, url string, args ...string) *verify.Report {
	t.Helper()
	cmd := exec.CommandContext(ctx, bin, append([]string{"--url", url, "--json", "verify", "table"}, args...)...)
	var errOut strings.Builder
	cmd.Stderr = &errOut
	out, err := cmd.Output()
	var list []*verify.Report
	if json.Unmarshal(out, &list) != nil || len(list) != 1 {
		t.Fatalf("verify table %s: %v\n%s%s", strings.Join(args, " "), err, out, errOut.String())
	}
	if (err != nil) != (list[0].Left() > 0) {
		t.Errorf("verify table %s: error %v with %s", strings.Join(args, " "), err, list[0].Summary)
	}
	return list[0]
}

// What the sql sink makes of each type is what verify takes for equal, whichever the databases are; and any other value of each column is named.
func TestVerifyTypes(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	kinds := []string{"mysql", "mariadb", "postgres"}
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	copies := map[string]side{}
	for _, from := range kinds {
		src := sideOf(t, from, from)
		columns, first, second, nulls := []string{"id int PRIMARY KEY"}, "1", "2", "3"
		for i, th := range src.things {
			columns = append(columns, fmt.Sprintf("c%d %s", i, th[0]))
			first, second, nulls = first+","+th[1], second+","+th[2], nulls+",NULL"
		}
		src.exec(ctx, t, "CREATE TABLE things ("+strings.Join(columns, ",")+")", "INSERT INTO things VALUES ("+first+"),("+second+"),("+nulls+")")
		create(ctx, t, c, from, src.source)
		schema := src.name
		if from == "postgres" {
			schema = "public"
		}
		for _, to := range kinds {
			dst := sideOf(t, to, "")
			name := from + "-" + to
			copies[name] = dst
			create(ctx, t, c, name, map[string]string{
				"connector.class": "sql", "topics": from + "." + schema + ".things", "connection.url": dst.url, "schema.evolution": "evolve",
			})
		}
	}
	for _, from := range kinds {
		for _, to := range kinds {
			name := from + "-" + to
			dst := copies[name]
			testkit.Eventually(t, time.Minute, "the copy "+name+" is there", func() error {
				var n int
				if err := dst.db.QueryRowContext(ctx, "SELECT count(*) FROM things").Scan(&n); err != nil || n != 3 {
					s, _ := c.Status(ctx, name)
					return fmt.Errorf("%d rows, %w; %+v", n, err, s)
				}
				return nil
			})
			for _, exact := range []string{"--exact=true", "--exact=false"} {
				if r := verified(ctx, t, c.URL, "--source", from, "--sink", name, exact); r.Left() > 0 || r.Rows != 3 || !r.Complete || len(r.NotCompared) > 0 {
					b, _ := json.MarshalIndent(r, "", " ")
					t.Errorf("%s: %s", name, b)
				}
			}
			things := mysqlThings
			if from == "postgres" {
				things = postgresThings
			}
			var sets, want []string
			for i := range things {
				sets = append(sets, fmt.Sprintf("c%d=(SELECT c%d FROM (SELECT * FROM things WHERE id=2) x)", i, i))
				want = append(want, fmt.Sprintf("c%d", i))
			}
			dst.exec(ctx, t, "UPDATE things SET "+strings.Join(sets, ",")+" WHERE id=1")
			r := verified(ctx, t, c.URL, "--source", from, "--sink", name)
			var got []string
			for _, d := range r.Differences {
				for _, p := range d.Columns {
					got = append(got, p.Column)
				}
			}
			if !slices.Equal(got, want) || r.Changed != 1 || r.Left() != 1 {
				t.Errorf("%s: %s: columns %v, want %v", name, r.Summary, got, want)
			}
		}
	}
}

// The copy is found where a sink names tables by ${source.db}: Debezium's records know PostgreSQL's database, Canal's only the schema.
func TestVerifyFindsTable(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src, dst := sideOf(t, "postgres", "p"), sideOf(t, "mysql", "")
	src.exec(ctx, t, "CREATE TABLE things (id int PRIMARY KEY)", "INSERT INTO things VALUES (1),(2)")
	for converter, table := range map[string]string{"canal-json": "public_things", "debezium-json": src.name + "_things"} {
		config := maps.Clone(src.source)
		config["topic.prefix"], config["value.converter"], config["slot.name"] = converter, converter, src.source["slot.name"]+converter[:1]
		create(ctx, t, c, "from-"+converter, config)
		create(ctx, t, c, "to-"+converter, map[string]string{
			"connector.class": "sql", "topics": converter + ".public.things", "connection.url": dst.url, "schema.evolution": "evolve", "table.name.format": "${source.db}_${source.table}",
		})
		testkit.Eventually(t, time.Minute, table+" is there", func() error {
			var n int
			if err := dst.db.QueryRowContext(ctx, "SELECT count(*) FROM "+table).Scan(&n); err != nil || n != 2 {
				return fmt.Errorf("%d rows, %w", n, err)
			}
			return nil
		})
		if r := verified(ctx, t, c.URL, "--source", "from-"+converter, "--sink", "to-"+converter); r.Left() > 0 || r.Rows != 2 {
			t.Errorf("%s: %s", converter, r.Summary)
		}
	}
}

// Rows that another table has brought are not in the way of a repair.
func TestRepairKeepsOthersRows(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src, dst := sideOf(t, "postgres", "p"), sideOf(t, "mysql", "")
	src.exec(ctx, t, "CREATE SCHEMA us", "CREATE TABLE public.things (id int PRIMARY KEY)", "CREATE TABLE us.things (id int PRIMARY KEY)", "INSERT INTO public.things VALUES (1),(2)", "INSERT INTO us.things VALUES (11),(12)")
	create(ctx, t, c, "from", src.source)
	create(ctx, t, c, "to", map[string]string{
		"connector.class": "sql", "topics.regex": `p\..*`, "connection.url": dst.url, "schema.evolution": "evolve",
		"table.merge.enabled": "true",
	})
	rows := func(want string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, "the copy has "+want, func() error {
			var got string
			if err := dst.db.QueryRowContext(ctx, "SELECT group_concat(id ORDER BY id) FROM things").Scan(&got); err != nil || got != want {
				return fmt.Errorf("%s, %w", got, err)
			}
			return nil
		})
	}
	rows("1,2,11,12")
	dst.exec(ctx, t, "DELETE FROM things WHERE id=1")
	if r := verified(ctx, t, c.URL, "--source", "from", "--sink", "to", "--repair", "public.things"); r.Left() != 2 || r.Extra != 2 {
		t.Errorf("%s: %+v", r.Summary, r.Differences)
	}
	rows("1,2,11,12")
}

// blocks returns the code blocks of a language of a guide.
func blocks(t *testing.T, page, language string) (out []string) {
	t.Helper()
	block := regexp.MustCompile("(?ms)^```" + language + "\n(.*?)^```$")
	for _, m := range block.FindAllStringSubmatch(guideText(t, page), -1) {
		out = append(out, m[1])
	}
	return out
}

// Docs: the guide's tables, connectors and commands on real servers, while other rows change: the commands print what the guide says, and repair leaves nothing.
func TestGuideVerify(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	const page = examples + "Compare and repair"
	srv, pg := testkit.MySQL(t), testkit.PostgreSQL(t)
	db, name := testkit.Database(t, srv)
	dst, copies := pg.Database(t)
	statements := blocks(t, page, "sql")
	run := func(db *sql.DB, script string) {
		t.Helper()
		for q := range strings.SplitSeq(strings.TrimSpace(script), ";\n") {
			if _, err := db.ExecContext(ctx, q); err != nil {
				t.Fatalf("%s: %v", q, err)
			}
		}
	}
	run(db, statements[0])
	passwords := []string{"SHOP_PASSWORD=" + srv.Password, "COPIES_PASSWORD=" + pg.Password}
	_, c := nodesWithEnv(t, passwords, 1, "--embedded-kafka", "127.0.0.1:0")
	for _, g := range guide(t, page, map[string]string{
		`"mysql.example", "database.port": "3306"`: fmt.Sprintf(`%q, "database.port": %q`, srv.Host(), srv.Port()), `"cdc"`: fmt.Sprintf("%q", srv.User),
		"shop.accounts": name + ".accounts", "loader@postgres.example:5432/copies": pg.User + "@" + pg.Addr + "/" + copies,
	}) {
		create(ctx, t, c, g.Name, g.Config)
	}
	plain := strings.NewReplacer(srv.Addr, "mysql.example:3306", name, "shop", pg.Addr, "postgres.example:5432", copies, "copies")
	command := func(text string) (string, error) {
		cmd := exec.CommandContext(ctx, bin, append(strings.Fields(text)[1:], "--url", c.URL)...)
		cmd.Env = append(os.Environ(), passwords...)
		out, err := cmd.Output()
		return plain.Replace(string(out)), err
	}
	commands, says := blocks(t, page, "sh"), blocks(t, page, "text")
	testkit.Eventually(t, time.Minute, "the copy is equal", func() error {
		if out, err := command(commands[0]); err != nil || out != says[0] {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	run(dst, statements[1])
	if out, err := command(commands[0]); err == nil || out != says[1] {
		t.Errorf("%v:\n%s\nwant\n%s", err, out, says[1])
	}
	out, err := command(commands[1])
	if err != nil || strings.Count(out, "repaired") != 3 {
		t.Errorf("%v:\n%s", err, out)
	}
	if out, err := command(commands[0]); err != nil || out != says[0] {
		t.Errorf("after the repair: %v:\n%s", err, out)
	}
}
