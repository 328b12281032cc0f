package systest

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/mailbox"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// The pages' commands run in this order, with all other pages in between: later pages use what earlier ones have made,
// and the last one takes the cluster apart.
var (
	manualFirst = []string{
		"README.md", "getting-started.md", "functions.md", "following-tables.md", "whole-databases.md", "verify.md",
		"pipelines.md", "steps.md", "warehouse.md", "publish.md", "audit.md", "notify.md", "trace.md", "connectors.md",
		"cli.md",
	}
	manualLast = "cluster.md"
)

// notRun are code blocks that TestManual does not run, by their page and how they begin, with the reason. Blocks of
// text show output.
var notRun = []struct{ page, begins, reason string }{
	{"connector-examples.md", "", "each section has a test of its own, with a killed node"},
	{"clickhouse.md", "CREATE DATABASE", "the user of warehouse.md has these privileges"},
	{"http.md", "gh api", "it needs GitHub"},
	{"search-by-meaning.md", "", "TestGuideSearchByMeaning runs the page"},
	{"whole-databases.md", "CREATE SCHEMA", "TestKeyLossWithGuardOfGuide runs it"},
	{"files.md", "SET VARIABLE", "the tests of internal/dev/pipelinetest run it in DuckDB"},
	{"files.md", "S3_URL=", "the shard files runs these tests, on a server of its own"},
	{"recipes.md", "", "TestGuideRecipes runs the page"},
	{"hosted.md", "", "TestHosted creates its users with these statements"},
	{"oracle.md", "", "no Oracle server can be had"},
	{"go-connectors.md", "", "TestGoConnectorGuide builds and runs the page"},
	{"kafka-connect-plugins.md", "", "TestPlugins runs the page"},
	{"migrate.md", "", "TestMigrateFromKafkaConnect runs the page"},
	{"deploy.md", "make build && docker", "make test-compose runs it"},
	{"deploy.md", "apt install", "make test-packages runs it in a system of its own"},
	{"deploy.md", "install -d", "make test-packages runs it in a system of its own"},
	{"kubernetes.md", "", "TestGuideKubernetes runs the page"},
}

// elsewhere are lines of shell blocks that another test runs.
var elsewhere = []struct{ line, test string }{
	{"make demo", "the shard install"},
	{"make test ", "CI"},
	{"make build", "CI"},
}

const (
	mayExitWith1 = "{ LINE\n} || [ $? = 1 ]"
	untilItWorks = "until LINE\ndo sleep 0.1; done"
	// ownNode starts a node on free ports, for the rest of its block.
	ownNode = "export $OWN_NODE MILLRACE_DATA=$(mktemp -dp .)\nLINE\nnode=$!; trap 'kill $node; wait' EXIT\n" +
		"until millrace connector list; do kill -0 $node; sleep 0.1; done"
)

// aroundLines wraps lines of shell blocks: to wait, to prepare, or to accept exit code 1. LINE is the unchanged line.
var aroundLines = []struct{ line, run, reason string }{
	{`psql "postgres://loader:secret`, untilItWorks, "the table takes a moment"},
	{"millrace topic tail changes.", "LINE | grep bob@example.com", "the topic must have the rows"},
	{"millrace doctor source ", mayExitWith1, "a server's settings can be a warning"},
	{"millrace doctor  ", mayExitWith1, "tasks that still start after the block before are a warning"},
	{"millrace node &", ownNode, "the default ports may be in use"},
	{"millrace node --plugin.path /", ownNode, "the default ports may be in use"},
	{
		"millrace cluster restore ",
		"for c in $(curl -s $MILLRACE_URL/connectors | tr '[],\"' ' '); do millrace connector delete $c; done\nLINE",
		"a backup is for a cluster without connectors",
	},
}

var codeBlock = regexp.MustCompile("(?ms)^```([a-z]*)\n(.*?)^```$")

// Docs: the code blocks of the README and of all guides work as they stand, but for addresses. notRun and elsewhere
// name the other tests that run some of them.
func TestManual(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	r := prepare(ctx, t)
	pages, err := filepath.Glob("../../../docs/guides/*.md")
	if err != nil {
		t.Fatal(err)
	}
	byName := map[string]string{"README.md": "../../../README.md"}
	var between []string
	for _, path := range pages {
		name := filepath.Base(path)
		byName[name] = path
		if !slices.Contains(manualFirst, name) && name != manualLast {
			between = append(between, name)
		}
	}
	for _, name := range slices.Concat(manualFirst, between, []string{manualLast}) {
		text, err := os.ReadFile(byName[name])
		if err != nil {
			t.Fatal(err)
		}
		if name != "functions.md" { // it continues in the tutorial's project
			r.cwd = r.dir
		}
		for _, block := range codeBlock.FindAllStringSubmatch(string(text), -1) {
			if strings.HasPrefix(block[2], "millrace connector status mask-emails") {
				r.failAtRecord(ctx, t)
			}
			r.block(ctx, t, name, block[1], block[2])
		}
		r.finish(ctx, t, name)
	}
}

// finish checks the result of a page, and deletes the pipeline that no later page needs.
func (r *reader) finish(ctx context.Context, t *testing.T, page string) {
	t.Helper()
	switch page {
	case "getting-started.md":
		got := tableRows(ctx, t, r.databases[page], "SELECT customer, email, status FROM shop_copy.orders ORDER BY id")
		if want := []string{"Ann\t***\tnew", "Bob\t***\tnew"}; !slices.Equal(got, want) {
			t.Errorf("the tutorial's copy has %q, want %q", got, want)
		}
	case "following-tables.md":
		r.expectCopyAndDrop(ctx, t, page, "notes", "remark", "call Ann")
	case "whole-databases.md":
		r.expectCopyAndDrop(ctx, t, page, "visits", "page", "/", "/")
	case "notify.md":
		r.shell(ctx, t, page, "millrace pipeline wait alerts --timeout 5m")
		if mails := r.mailbox.Mails(); len(mails) == 0 || mails[0].Subject != "Order 2 is cancelled" {
			t.Errorf("%s has sent %+v", page, mails)
		}
	}
	pipelines := map[string]string{
		"verify.md": "shop", "warehouse.md": "reports", "publish.md": "changes", "audit.md": "trail", "trace.md": "alerts",
	}
	if name := pipelines[page]; name != "" {
		r.shell(ctx, t, page, "millrace pipeline delete --clean "+name)
	}
}

// expectCopyAndDrop checks a column of a page's table in the tutorial's copy. It then drops the table at the source,
// because a reader of the later pages may have skipped this one.
func (r *reader) expectCopyAndDrop(ctx context.Context, t *testing.T, page, table, column string, want ...string) {
	t.Helper()
	if got := tableRows(ctx, t, r.databases[page], "SELECT "+column+" FROM shop_copy."+table); !slices.Equal(got, want) {
		t.Errorf("%s: the copy has %q, want %q", page, got, want)
	}
	r.statements(ctx, t, page, "DROP TABLE shop."+table)
}

// reader does what the pages say: on a cluster, in a directory of its own, and with databases of its own, since pages
// create users.
type reader struct {
	cluster     fleet.Cluster
	broker, dir string
	cwd         string // where the page's last command has left the reader
	env         []string
	addresses   *strings.Replacer
	databases   map[string]*sql.DB // by the page whose statements are for it
	warehouse   testkit.ClickHouse
	mailbox     *mailbox.Server
}

func prepare(ctx context.Context, t *testing.T) *reader {
	t.Helper()
	maria, pg := testkit.Instance(t, "mariadb"), testkit.PostgresInstance(t)
	my, _ := testkit.Database(t, maria)
	admin, _ := pg.Database(t)
	if _, err := admin.ExecContext(ctx, "CREATE DATABASE sales"); err != nil {
		t.Fatal(err)
	}
	sales, err := sql.Open("pgx", pg.WithDatabase("sales"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sales.Close() })
	const tables = "CREATE ROLE app; CREATE TABLE orders (id int PRIMARY KEY); ALTER TABLE orders OWNER TO app"
	if _, err := sales.ExecContext(ctx, tables); err != nil {
		t.Fatal(err)
	}
	r := &reader{broker: embeddedBroker(t), dir: t.TempDir(), databases: map[string]*sql.DB{
		"getting-started.md": my, "notify.md": my, "mysql.md": my, "pipelines.md": admin,
		"following-tables.md": my, "whole-databases.md": my, "postgresql.md": sales, "audit.md": sales,
	}}
	r.warehouse, r.mailbox = testkit.ClickHouseCurrent(t).Database(t), mailbox.Start(t, false)
	secrets := []string{"SHOP_PASSWORD=secret", "WAREHOUSE_PASSWORD=secret", "SMTP_PASSWORD=" + mailbox.Password}
	_, r.cluster = nodesWithEnv(t, secrets, 3, "--brokers", r.broker)
	for _, dir := range []string{"bin", "connectors"} {
		if err := os.Mkdir(filepath.Join(r.dir, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(bin, filepath.Join(r.dir, "bin/millrace")); err != nil {
		t.Fatal(err)
	}
	rest := testkit.FreePort(t)
	own := fmt.Sprintf("MILLRACE_URL=http://%s MILLRACE_REST=%[1]s MILLRACE_CLUSTER=%s MILLRACE_EMBEDDED_KAFKA=%s",
		rest, testkit.FreePort(t), testkit.FreePort(t))
	r.env = slices.Concat(os.Environ(), secrets, []string{
		"PATH=" + filepath.Join(r.dir, "bin") + ":" + os.Getenv("PATH"), "MILLRACE_URL=" + r.cluster.URL,
		"GOFLAGS=-mod=mod " + os.Getenv("GOFLAGS"), "GOWORK=off", "PASSWORD=correct horse battery",
		"EDITOR=true", "OWN_NODE=" + own,
	})
	mysql := fmt.Sprintf(`%q, "database.port": %q`, maria.Host(), maria.Port())
	r.addresses = strings.NewReplacer(
		"localhost:8083", strings.TrimPrefix(r.cluster.URL, "http://"), "/srv/audit", filepath.Join(r.dir, "audit"),
		`"mysql.example", "database.port": "3306"`, mysql,
		"postgres.example:5432", pg.Addr, "/opt/connectors", filepath.Join(r.dir, "plugins"),
		"clickhouse.example:8123/warehouse", r.warehouse.Addr+"/"+r.warehouse.Name,
		"smtp.example.com:587/?", r.mailbox.Addr+"/?https.ssl.ca="+r.mailbox.CA+"&",
		// The tests' MariaDB has a cdc already, who may do everything.
		"//cdc:", "//reader:", "@127.0.0.1:3306", "@"+maria.Addr, "@mysql.example:3306", "@"+maria.Addr,
		"USER cdc", "USER IF NOT EXISTS reader", "TO cdc", "TO reader", `"database.user": "cdc"`, `"database.user": "reader"`,
	)
	return r
}

// block runs a code block of a page.
func (r *reader) block(ctx context.Context, t *testing.T, page, language, text string) {
	t.Helper()
	for _, n := range notRun {
		if n.page == page && strings.HasPrefix(text, n.begins) {
			return
		}
	}
	text = r.addresses.Replace(text)
	switch language {
	case "text":
	case "sh":
		r.shell(ctx, t, page, text)
	case "sql":
		r.statements(ctx, t, page, text)
	case "json":
		var c guided
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			t.Fatalf("%s: %v\n%s", page, err, text)
		}
		if page == "connectors.md" {
			r.write(t, filepath.Join("connectors", c.Name+".json"), text)
		}
		r.write(t, c.Name+".json", text)
		r.shell(ctx, t, page, "millrace connector validate -f "+c.Name+".json")
	case "properties": // a part of a connector's settings
		r.write(t, "part.properties", r.sourceSettings(t)+text)
		r.shell(ctx, t, page, "millrace connector validate -f part.properties")
	case "yaml":
		if definition.IsFile([]byte(text)) {
			spec, err := definition.ParseFile([]byte(text))
			if err != nil {
				t.Errorf("%s: %v", page, err)
			}
			r.write(t, spec.Name+".yaml", text)
			return
		}
		r.write(t, "node.yml", text)
		env := []string{"MILLRACE_KAFKA_SASL_PASSWORD=secret"}
		if _, err := config.LoadNode(nil, env, filepath.Join(r.dir, "node.yml")); err != nil {
			t.Errorf("%s: %v", page, err)
		}
	case "python", "ts", "go":
		inExamples(t, page, text)
	default:
		t.Errorf("%s: what is to be done with a block of %q?\n%s", page, language, text)
	}
}

// sourceSettings returns the settings of the connector shop, which complete a part of a config.
func (r *reader) sourceSettings(t *testing.T) string {
	t.Helper()
	var shop guided
	b, err := os.ReadFile(filepath.Join(r.dir, "shop.json"))
	if err == nil {
		err = json.Unmarshal(b, &shop)
	}
	if err != nil {
		t.Fatal(err)
	}
	out := "name=part\n"
	for key, value := range shop.Config {
		out += key + "=" + value + "\n"
	}
	return out
}

// shell runs commands as a reader would, one after the other, until one fails.
func (r *reader) shell(ctx context.Context, t *testing.T, page, text string) {
	t.Helper()
	lines := strings.Split(strings.ReplaceAll(text, "\\\n", " "), "\n")
	for i, line := range lines {
		if flags, ok := strings.CutPrefix(line, "millrace node "); ok && !strings.HasSuffix(line, "&") {
			checkFlags(t, page, strings.Fields(flags))
			lines[i] = ""
		}
		for _, e := range elsewhere {
			if strings.HasPrefix(line, e.line) {
				lines[i] = ""
			}
		}
		for _, a := range aroundLines {
			if strings.HasPrefix(line, a.line) {
				lines[i] = strings.ReplaceAll(a.run, "LINE", line)
			}
		}
	}
	cwd := filepath.Join(r.dir, "cwd")
	lines = append(lines, `printf %s "$PWD" >`+cwd)
	cmd := exec.CommandContext(ctx, "bash", "-exo", "pipefail", "-c", strings.Join(lines, "\n"))
	cmd.Dir, cmd.Env = r.cwd, r.env
	cmd.WaitDelay = time.Minute
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", page, err, out)
	}
	if b, err := os.ReadFile(cwd); err == nil {
		r.cwd = string(b)
	}
}

// checkFlags looks whether a node would take them. It is not started: its address is an example.
func checkFlags(t *testing.T, page string, flags []string) {
	t.Helper()
	given := map[string]string{}
	for i := 0; i+1 < len(flags); i += 2 {
		given[strings.TrimPrefix(flags[i], "--")] = flags[i+1]
	}
	for _, p := range config.Node().Unknown(given) {
		t.Errorf("%s: %s", page, p.Message)
	}
	if _, err := config.LoadNode(given, nil, ""); err != nil {
		t.Errorf("%s: %v", page, err)
	}
}

var sqlComment = regexp.MustCompile(`(?m)--.*$`)

func (r *reader) statements(ctx context.Context, t *testing.T, page, text string) {
	t.Helper()
	if page == "warehouse.md" {
		if got := r.warehouse.Query(t, text); !slices.Equal(got, []string{"new\t2\t1212.5"}) {
			t.Errorf("%s: the query returns %q", page, got)
		}
		return
	}
	db := r.databases[page]
	if db == nil {
		t.Errorf("%s: which database is this for?\n%s", page, text)
		return
	}
	for statement := range strings.SplitSeq(sqlComment.ReplaceAllString(text, ""), ";") {
		if strings.TrimSpace(statement) == "" {
			continue
		}
		if _, err := db.ExecContext(ctx, statement); err != nil {
			t.Errorf("%s: %s: %v", page, strings.TrimSpace(statement), err)
		}
	}
}

func (r *reader) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.cwd, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// inExamples looks whether a function in a page is one of the SDKs' examples, which their own tests run.
func inExamples(t *testing.T, page, text string) {
	t.Helper()
	files, err := filepath.Glob("../../../sdk/*/examples/*")
	if err != nil {
		t.Fatal(err)
	}
	programs, _ := filepath.Glob("../../../sdk/go/connector/examples/*/main.go")
	files = append(files, programs...)
	for _, file := range files {
		if b, err := os.ReadFile(file); err == nil && strings.Contains(string(b), text) {
			return
		}
	}
	t.Errorf("%s: no file in sdk/*/examples contains this function:\n%s", page, text)
}

// failAtRecord prepares the failures that connectors.md is about: an order that the sink refused is
// in the dead letter queue, and the tutorial's function has failed at a record.
func (r *reader) failAtRecord(ctx context.Context, t *testing.T) {
	t.Helper()
	// PostgreSQL has no text with a NUL byte.
	const order = `INSERT INTO shop.orders (customer, email, status) VALUES ('a\0b', 'a\0b', 'a\0b')`
	if _, err := r.databases["getting-started.md"].ExecContext(ctx, order); err != nil {
		t.Fatal(err)
	}
	r.shell(ctx, t, "connectors.md", "until millrace dlq show orders.dead; do sleep 0.1; done")
	p, err := kafka.NewProducer(ctx, kafka.Config{Brokers: []string{r.broker}}, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err = p.Send(ctx, []kafka.Message{{Topic: "shop.shop.orders", Value: []byte("no change")}}); err == nil {
		err = p.Commit(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.shell(ctx, t, "connectors.md", "until millrace connector status mask-emails | grep FAILED; do sleep 0.1; done")
}
