package pipelinetest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// parked returns the rows that wait for a step.
func (n node) parked(pipeline string) (rows []string) {
	var list api.ParkedRows
	check(n.t, json.Unmarshal(output(n.t, n.pipeline("suspended", "list", pipeline, "--json")), &list))
	for _, r := range list.Rows {
		if r.Step != "" {
			rows = append(rows, fmt.Sprintf("%s, %s %s, %d", r.Step, r.Table, r.Key, r.Waiting))
		}
	}
	return rows
}

// TestFailingSteps lets steps fail inside a source, in a connector of their own, and inside a sink.
func TestFailingSteps(t *testing.T) {
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE people (id int PRIMARY KEY, age text, pin text);
		CREATE TABLE pets (id int PRIMARY KEY, age text); CREATE TABLE toys (id int PRIMARY KEY, age text);
		CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO people VALUES (1, 'x', 'pin-0815'), (2, '20', 'b')`)
	shipped, shipURL := httpInbox(t)
	n.deploy("ship-order", "go", shipURL)
	apply := func(bad string) {
		step := `mapping: 'row.age != "` + bad + `" ? keep : fail("bad age")'`
		n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], verify: {every: "off"},
			steps: [{mapping: 'row.change("pin", "*")', tables: [people]}, {%s, tables: [people], on_error: suspend-row},
				{%[2]s, tables: [pets]}],
			targets: [{name: copy, url: "%s", steps: [{%[2]s, tables: [toys], on_error: suspend-row}]},
				{name: log, url: "kafka:///${table}", origins: [log]}, {name: ship, function: ship-order}]}`,
			source.url(), step, tg.url))
	}
	apply("x")
	n.awaitStatus("p", "Step 2 fails on the row id=1 of table public.people", "bad age", "rows-parked")
	shipped.setDown(true)
	execute(t, source.db, `UPDATE people SET age = '10' WHERE id = 1; UPDATE people SET age = '21' WHERE id = 2;
		INSERT INTO pets VALUES (1, '1'), (2, 'x'), (3, '3'); INSERT INTO toys VALUES (1, 'x'), (2, '2');
		INSERT INTO orders VALUES (1)`)
	awaitRows(t, tg.sql, "SELECT id, age FROM people UNION ALL SELECT id, age FROM pets UNION ALL SELECT id, age FROM toys",
		"1 1", "2 2", "2 21")
	n.awaitStatus("p", "row id=2 of table public.pets", "public.pets copy: suspended",
		"The function asks to retry the changes of table public.orders", "the service is down",
		"public.orders copy: streaming")
	n.Kill()
	n.start()
	n.awaitStatus("p", "public.orders ship: suspended", "check the service that the function calls")
	output(t, n.pipeline("suspended", "skip", "--target", "ship", "p", "public.orders"))
	n.awaitStatus("p", "public.orders ship: streaming", "public.orders for target ship: row id=1")
	execute(t, source.db, "INSERT INTO orders VALUES (2)")
	n.awaitStatus("p", "public.orders ship: suspended")
	n.awaitTrace("orders", "2", "ship", api.VerdictWaiting, api.CauseSuspendedTable, "the service is down")
	shipped.setDown(false)
	n.awaitStatus("p", "public.orders ship: streaming", "public.pets ship: suspended")
	ofSink := func(row string) bool { return strings.HasPrefix(row, "a step of ship") }
	requireTexts(t, "parked", slices.DeleteFunc(n.parked("p"), ofSink),
		"step 2, public.people id=1, 2", "step 3, public.pets id=2, 2", "step 1 of copy, public.toys id=1, 1")
	topics := string(output(t, n.command("topic", "list")))
	for topic := range strings.FieldsSeq(topics) {
		tail := n.command("topic", "tail", topic, "--from-beginning", "--follow=false")
		if strings.HasPrefix(topic, "millrace.p.") && strings.Contains(string(output(t, tail)), "pin-0815") {
			t.Errorf("topic %s has a masked value", topic)
		}
	}

	// The status advises to correct the row, and to skip the failed change.
	n.awaitStatus("p", "millrace pipeline suspended skip --target copy --row-key id=1 p public.toys")
	execute(t, source.db, "UPDATE toys SET age = '1' WHERE id = 1")
	testkit.Eventually(t, time.Minute, "the skip", func() error {
		return n.pipeline("suspended", "skip", "--target", "copy", "--row-key", "id=1", "p", "public.toys").Run()
	})
	awaitRows(t, tg.sql, "SELECT id, age FROM toys", "1 1", "2 2")

	apply("y")
	n.wait("p")
	n.awaitStatus("p", "p: streaming")
	requireTexts(t, "parked", n.parked("p"))
	awaitRows(t, tg.sql, "SELECT id, age, pin FROM people", "1 10 *", "2 21 *")
	awaitRows(t, tg.sql, "SELECT id, age FROM pets", "1 1", "2 x", "3 3")
	if got := n.topicChanges("pets", "people"); !slices.Equal(got, []string{
		"pets INSERT 1", "pets INSERT 2", "pets INSERT 3", "people UPDATE 2", "people UPDATE 1",
	}) {
		t.Errorf("the topics have %q", got)
	}
	if calls := strings.Join(shipped.all(), ";"); !strings.Contains(calls, "orders INSERT 2") ||
		strings.Contains(calls, "orders INSERT 1") {
		t.Errorf("the function got %s", calls)
	}

	// The trimmed topic of parked changes must not look as if Kafka had lost it.
	execute(t, source.db, "INSERT INTO pets VALUES (4, '4')")
	n.wait("p")
	check(t, n.Stop(time.Minute))
	n.start()
	execute(t, source.db, "INSERT INTO pets VALUES (5, '5')")
	n.wait("p")
}

// TestParkedRowsOfFunctionTarget checks that neither a later change nor a reload overtakes a parked one.
func TestParkedRowsOfFunctionTarget(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n, refusal := sourceServer(t, "postgres")(t), startNode(t), filepath.Join(t.TempDir(), "refuse")
	execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY, status text)")
	check(t, os.WriteFile(refusal, nil, 0o600))
	shipped, shipURL := httpInbox(t)
	n.deploy("ship-order", "go", shipURL+" "+refusal)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], targets: [{function: ship-order, on_error: suspend-row}]}`,
		source.url()))
	n.wait("p")
	execute(t, source.db, `INSERT INTO orders VALUES (1, 'bad'); UPDATE orders SET status = 'good';
		INSERT INTO orders VALUES (2, 'good')`)
	n.awaitStatus("p", "row id=1 of table public.orders")
	output(t, n.pipeline("table", "reload", "p", "orders"))
	n.awaitStatus("p", "must follow a suspended row")
	check(t, os.Remove(refusal))
	output(t, n.pipeline("suspended", "retry", "p"))
	n.wait("p")
	var calls []string
	for _, call := range shipped.all() {
		calls = append(calls, call[strings.IndexByte(call, '|')+1:])
	}
	if !slices.Equal(calls, []string{"orders INSERT 2", "orders INSERT 1", "orders UPDATE 1"}) {
		t.Errorf("the function got %q", calls)
	}
}
