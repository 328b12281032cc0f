package pipelinetest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The keyless order_lines awaits its load until the slow load of archive has ended. PostgreSQL's source
// sends its changes meanwhile. MariaDB's omits them, so the target must ask.
func TestTransactionsDuringLoad(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, base *recipeRun) {
		calls, url := httpInbox(t)
		r := &wholeRun{recipeRun: base, calls: calls}
		r.deployPythonText("count", countingHandler, url)
		r.write(strings.Replace(validatedTables, "id int PRIMARY KEY, order_id", "id int, order_id", 1))
		rows := "seq_1_to_20000"
		if r.source.isPostgres() {
			rows = "generate_series(1, 20000) seq"
			r.write("ALTER TABLE order_lines REPLICA IDENTITY FULL")
		}
		r.write("CREATE TABLE archive (id int PRIMARY KEY)", "INSERT INTO archive SELECT seq FROM "+rows)
		r.name, r.text = "whole", fmt.Sprintf(`{pipeline: whole, sources: [{url: "%s",
  config: {snapshot.max.threads: 1, snapshot.max.rows.per.second: 10}}], targets: [
  {name: check, function: count, per: transaction, tables: [orders, order_lines]},
  {name: all, url: "kafka:///whole.${table}"}]}`, r.source.url())
		r.edit()
		id := 0
		testkit.Eventually(t, *waitLimit, "a call during the load", func() error {
			id++
			r.write(orderTransaction(id, 30), fmt.Sprintf("INSERT INTO orders VALUES (%d, '', 0)", -id))
			if len(calls.all()) < 3 {
				return errors.New("too few calls")
			}
			return nil
		})
		if r.source.isPostgres() {
			if got := strings.Join(calls.all(), " "); !strings.Contains(got, ":3") {
				t.Errorf("no transaction with lines has arrived during the load: %s", got)
			}
			r.edit("second: 10", "second: 1000000")
			r.wait(r.name)
		} else {
			r.awaitStatus(r.name, "may lack changes of table", "order_lines. The table")
			r.edit("second: 10", "second: 1000000")
			r.acceptMissed(r.name)
		}
		for _, call := range calls.all() {
			if !strings.HasPrefix(call, "-") && !strings.HasSuffix(call, ":3") {
				t.Errorf("the function has got a part of a transaction: %s", call)
			}
		}
		r.seen = len(calls.all())
		r.write(orderTransaction(id+1, 30))
		r.expect(fmt.Sprint(id+1, ":3"))
	})
}
