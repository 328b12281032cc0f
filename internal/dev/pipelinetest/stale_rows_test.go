package pipelinetest

import (
	"strings"
	"testing"
)

const consentHandler = `
from millrace import IGNORE, on_change

@on_change(name="f", deletes=True)
def handle(change):
    if change.table != "users" or change.sample:
        return change
    if change.row.get("region") == "ignored":
        return IGNORE
    if not change.row.get("consent"):
        return None
    change.table = "users_" + change.row["region"]
    return change
`

// A function that is not deterministic filters and routes rows, and gets no old values.
func TestFunctionLeavesNoStaleRows(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE users (id int PRIMARY KEY, region text, consent bool)",
		"INSERT INTO users SELECT id, 'eu', true FROM generate_series(1, 5) id")
	r.deployPythonText("f", consentHandler, "")
	r.apply(r.file("steps: [{function: f}]", "", ""))
	r.wait("p")
	r.Kill() // only the stored notes now tell where the rows are
	r.write("UPDATE users SET consent = false WHERE id = 1", "UPDATE users SET region = 'us' WHERE id = 2",
		"UPDATE users SET region = 'ignored' WHERE id = 3", "DELETE FROM users WHERE id = 4")
	r.start()
	r.wait("p")
	r.copied.expect(t, "SELECT string_agg(id || region, ' ' ORDER BY id) FROM users_eu", "3eu 5eu")
	r.copied.expect(t, "SELECT string_agg(id || region, ' ' ORDER BY id) FROM users_us", "2us")
	if got := strings.Join(r.events.all(), "\n"); strings.Contains(got, "DELETE") || !strings.Contains(got, "UPDATE") {
		t.Errorf("the target of events has got:\n%s", got)
	}
}

// Only the old row tells whether an update makes a row leave a filter, or the row was hidden before.
func TestFilterInventsNoDelete(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE orders (id int PRIMARY KEY, status text)",
		"INSERT INTO orders VALUES (1, 'paid'), (2, 'new'), (3, 'paid'), (4, 'paid'), (9, 'paid')")
	const steps = `steps: [{mapping: "row.id < 9"}, {mapping: "row.status == 'paid'", tables: [orders]}]`
	const statement = `ALTER TABLE "public"."orders" REPLICA IDENTITY FULL`
	if out, err := r.applyAnswer(r.file(steps, "", "tables: [orders]")); err != nil ||
		!strings.Contains(out, "stops passing the filter of step 2") || !strings.Contains(out, statement) {
		t.Fatalf("apply does not print the statement for the filter: %v\n%s", err, out)
	}
	requireDeletes := func(want int) {
		t.Helper()
		r.wait("p")
		if got := strings.Join(r.events.all(), "\n"); strings.Count(got, "DELETE") != want {
			t.Fatalf("the target must have %d deletes, but has:\n%s", want, got)
		}
	}
	r.wait("p")
	r.write("UPDATE orders SET status = 'new' WHERE id <= 2")
	requireDeletes(0)
	r.copied.expect(t, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM orders", "3 4")

	r.write(statement, "UPDATE orders SET status = 'new' WHERE id <> 4")
	requireDeletes(1)

	// A receiver that keeps rows must lose row 4. The filter on the key has never passed row 9.
	r.apply(r.file(steps, "", "tables: [orders], origins: [log, load]"))
	r.wait("p")
	r.write("ALTER TABLE orders REPLICA IDENTITY DEFAULT", "UPDATE orders SET status = 'void' WHERE id >= 4")
	requireDeletes(2)
}

func TestUnknownOldValueIsNoChange(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE orders (id int PRIMARY KEY, status text, note text)",
		"INSERT INTO orders VALUES (1, 'new', '')")
	fileWith := func(guard string) string {
		return r.file("", "", `tables: [orders], when: "`+guard+`'status' in changed && row.status == 'paid'"`)
	}
	const statement = `ALTER TABLE "public"."orders" REPLICA IDENTITY FULL`
	if out, err := r.applyAnswer(fileWith("")); err == nil || !strings.Contains(out, statement) {
		t.Fatalf("apply does not refuse the condition with the statement: %v\n%s", err, out)
	}
	requireEvents := func(want int) {
		t.Helper()
		r.wait("p")
		if got := strings.Join(r.events.all(), "\n"); strings.Count(got, "UPDATE") != want {
			t.Fatalf("the target must have %d updates, but has:\n%s", want, got)
		}
	}
	r.write(statement)
	r.apply(fileWith(""))
	r.wait("p")
	r.write("UPDATE orders SET status = 'paid'", "UPDATE orders SET note = 'a'")
	requireEvents(1)

	r.write("ALTER TABLE orders REPLICA IDENTITY DEFAULT", "UPDATE orders SET note = 'b'")
	r.awaitStatus("p", "p: degraded", "old value of column status", statement)
	r.write(statement, "UPDATE orders SET status = 'new'", "UPDATE orders SET status = 'paid'")
	r.apply(fileWith("has(before.status) && ")) // the logged update still lacks its old values
	requireEvents(2)
}
