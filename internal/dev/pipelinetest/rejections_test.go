package pipelinetest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// rejectionScenarios run in this order on one pipeline. Each begins while the row 2 of orders is rejected,
// between the rows 1 and 3 of the same statement, and before an update that corrects it.
var rejectionScenarios = []struct {
	name, onError string
	run           func(*rejectionRun)
	// skips is true if the insert of row 2 never arrives. kills allows repeats, unless the target is exact.
	skips, kills bool
}{
	{name: "the cause ends", onError: "suspend-table", run: func(r *rejectionRun) { r.setRejecting(false) }},
	{name: "skip", onError: "suspend-table", skips: true, run: (*rejectionRun).skip},
	{name: "kill, then park", onError: "suspend-table", kills: true, run: func(r *rejectionRun) {
		r.killWorker()
		if !r.parksInStep {
			r.configure("suspend-row", r.condition)
			r.awaitChange("orders INSERT 3")
		}
		r.retry()
	}},
	{name: "retry of a key", onError: "suspend-row", run: (*rejectionRun).retry},
	{name: "skip of a key", onError: "suspend-row", skips: true, run: (*rejectionRun).skip},
	{name: "kill, then wait", onError: "suspend-row", kills: true, run: func(r *rejectionRun) {
		r.killWorker()
		if !r.parksInStep {
			r.configure("suspend-table", r.condition)
		}
		r.retry()
	}},
}

// TestRejectedRows runs the same scenarios against all targets of events.
func TestRejectedRows(t *testing.T) {
	testkit.Integration(t, "database servers and queues")
	t.Parallel()
	for _, kind := range rejectingTargets {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			r := &rejectionRun{node: startNode(t), source: sourceServer(t, kind.source)(t)}
			execute(t, r.source.db, "CREATE TABLE orders (id int PRIMARY KEY, status text, email text, note text)")
			execute(t, r.source.db, "CREATE TABLE other (id int PRIMARY KEY, status text, email text)")
			r.rejectingTarget = kind.open(r.node)
			for i, s := range rejectionScenarios {
				t.Log(s.name)
				r.base = 10 * (i + 1)
				if r.rejectsTable && i > 0 {
					r.reject = nil
				}
				r.begin(s.onError)
				s.run(r)
				r.requireDelivered(s.skips, s.kills && !r.isExact)
			}
		})
	}
}

// failingCondition fails on the status bad, which is no number.
const failingCondition = "op == 'delete' || row.status != 'bad' || int(row.status) > 0"

type rejectionRun struct {
	node
	rejectingTarget
	source             *database
	onError, condition string
	// base is added to the ids of the present scenario.
	base int
}

func (r *rejectionRun) configure(onError, condition string) {
	if onError == r.onError && condition == r.condition {
		return
	}
	r.onError, r.condition = onError, condition
	steps := `{mapping: "row.change('email', '***')"}`
	if r.isUnmasked {
		steps = ""
	}
	r.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [%s],
		targets: [{name: out, on_error: %s, when: %q, %s}]}`, r.source.url(), steps, onError, condition, r.keys))
}

func (r *rejectionRun) setRejecting(on bool) {
	switch {
	case r.reject != nil:
		r.reject(on)
	case on:
		r.configure(r.onError, failingCondition)
	default:
		r.configure(r.onError, "")
	}
}

func (r *rejectionRun) rowKey() string {
	if r.rejectsTable && r.reject != nil {
		return fmt.Sprint("id=", r.base+1)
	}
	return fmt.Sprint("id=", r.base+2)
}

func (r *rejectionRun) begin(onError string) {
	r.configure(onError, r.condition)
	r.setRejecting(true)
	r.wait("p")
	execute(r.t, r.source.db, fmt.Sprintf(`INSERT INTO orders VALUES (%[1]d+1, 'good', 'a', ''),
		(%[1]d+2, 'bad', 'b', '%[2]s'), (%[1]d+3, 'good', 'c', '')`, r.base, r.padding))
	execute(r.t, r.source.db, fmt.Sprintf("UPDATE orders SET status = 'good', note = '' WHERE id = %d+2", r.base))
	execute(r.t, r.source.db, fmt.Sprintf("INSERT INTO other VALUES (%d+4, 'good', 'd')", r.base))
	r.awaitChange("other INSERT 4")
	if onError == "suspend-row" {
		r.awaitChange("orders INSERT 3")
	}
	r.requireWaiting()
}

// requireWaiting checks that the status and the list name the row, and that its update has not passed.
func (r *rejectionRun) requireWaiting() {
	r.awaitStatus("p", "p: degraded", "row "+r.rowKey()+" of table")
	if r.reject != nil {
		r.awaitStatus("p", r.answer)
	}
	if list := r.parked("p"); len(list) != 1 || !strings.Contains(list[0], ".orders "+r.rowKey()+",") {
		r.t.Fatalf("parked rows: %q", list)
	}
	if got := r.delivered(); slices.Contains(got, "orders UPDATE 2") {
		r.t.Fatalf("the update has overtaken the rejected row: %q", got)
	}
}

func (r *rejectionRun) killWorker() {
	r.Kill()
	r.start()
	r.requireWaiting()
	if r.pipeline("wait", "p", "--timeout", "1s").Run() == nil {
		r.t.Fatal("pipeline wait succeeds while a row waits")
	}
}

func (r *rejectionRun) skip() {
	output(r.t, r.pipeline("suspended", "skip", "p", "orders", "--row-key", r.rowKey()))
}

func (r *rejectionRun) retry() {
	r.setRejecting(false)
	testkit.Eventually(r.t, time.Minute, "the retry", func() error {
		if slices.Contains(r.delivered(), "orders INSERT 2") { // a restart retries too
			return nil
		}
		return r.pipeline("suspended", "retry", "p").Run()
	})
}

// delivered returns the changes of the present scenario, with ids from 1.
func (r *rejectionRun) delivered() (changes []string) {
	for _, change := range r.changes() {
		at := strings.LastIndexByte(change, ' ') + 1
		if id, _ := strconv.Atoi(change[at:]); id > r.base {
			changes = append(changes, change[:at]+strconv.Itoa(id-r.base))
		}
	}
	return changes
}

func (r *rejectionRun) awaitChange(change string) {
	r.t.Helper()
	testkit.Eventually(r.t, time.Minute, change, func() error {
		if got := r.delivered(); !slices.Contains(got, change) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

func (r *rejectionRun) requireDelivered(skips, mayRepeat bool) {
	r.wait("p")
	r.awaitChange("orders UPDATE 2") // a subscriber gets it after the broker
	got := r.delivered()
	if !r.isUnordered && slices.Index(got, "orders INSERT 2") > slices.Index(got, "orders UPDATE 2") {
		r.t.Fatalf("the key is out of order: %q", got)
	}
	want := []string{"orders INSERT 1", "orders INSERT 3", "orders UPDATE 2", "other INSERT 4"}
	if !skips {
		want = append(want, "orders INSERT 2")
	}
	if mayRepeat {
		got = slices.Compact(slices.Sorted(slices.Values(got)))
	}
	requireTexts(r.t, "delivered changes", got, want...)
	requireTexts(r.t, "parked rows", r.parked("p"))
}

// TestManyRejectedRows rejects rows in the middle of large statements, beside many open requests.
func TestManyRejectedRows(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const rows = 3000
	for _, onError := range []string{"suspend-table", "suspend-row"} {
		t.Run(onError, func(t *testing.T) {
			t.Parallel()
			r := &rejectionRun{node: startNode(t), source: sourceServer(t, "postgres")(t)}
			execute(t, r.source.db, `CREATE TABLE orders (id int PRIMARY KEY, status text, email text);
				CREATE TABLE other (LIKE orders INCLUDING ALL)`)
			r.rejectingTarget = rejectingEndpoint(422, `max.in.flight.requests: "8", batch.max.size: "20"`)(r.node)
			r.configure(onError, "")
			r.reject(true)
			r.wait("p")
			execute(t, r.source.db, fmt.Sprintf(`INSERT INTO orders
				SELECT i, CASE i %% 50 WHEN 7 THEN 'bad' ELSE 'good' END, '' FROM generate_series(1, %d) i;
				UPDATE orders SET status = 'good'; INSERT INTO other SELECT * FROM orders ORDER BY id`, rows))
			r.awaitChange(fmt.Sprint("other INSERT ", rows))
			r.awaitStatus("p", "row id=7 of", map[string]string{"suspend-row": "suspended rows of the table: 60"}[onError])
			r.reject(false)
			_ = r.pipeline("suspended", "retry", "p").Run() // a table may have caught up already
			r.wait("p")
			seen := map[string]bool{}
			for _, change := range r.changes() {
				insert := strings.Replace(change, "UPDATE", "INSERT", 1)
				if seen[change] || change != insert && !seen[insert] {
					t.Fatalf("%s is repeated or out of order", change)
				}
				seen[change] = true
			}
			if len(seen) != 3*rows {
				t.Errorf("got %d changes, want %d", len(seen), 3*rows)
			}
		})
	}
}
