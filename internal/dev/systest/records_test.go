package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// A customer's record is followed from MySQL over a mapping to the row in the target; a change that the mapping refuses
// is understood, tried with a better one, and replayed. A node that does not lead is asked.
func TestRecords(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 4*time.Minute)
	defer cancel()
	f, _ := nodes(t, 2, "--brokers", testkit.Kafka(t), "--offsets-topic", testkit.UniqueName("offsets"))
	c := fleet.Cluster{Client: api.NewClient(f.Nodes[1].REST)}
	server := testkit.MySQL(t)
	db, name := testkit.Database(t, server)
	copies, target := testkit.Database(t, server)
	exec := func(sql string) {
		t.Helper()
		if _, err := db.ExecContext(ctx, sql); err != nil {
			t.Fatal(err)
		}
	}
	exec("CREATE TABLE customers (id bigint PRIMARY KEY, email varchar(40), credit decimal(10,2))")
	exec("INSERT INTO customers VALUES (17,'ann@example.com',10),(18,'bob@example.com',20)")
	topic, clean, dead := name+"."+name+".customers", name+".clean", name+".dead"
	source := sourceConfig(server, name, name)
	source["table.include.list"] = name + ".customers"
	// In the shared ledger, the nodes that other tests kill leave transactions open, which hide the times of commits.
	source["ledger.topic"] = name + ".ledger"
	create(ctx, t, c, name, source)
	masking := `{'value': value.rows(r, r.change('email', '***'))}`
	mask := map[string]string{
		"connector.class": "transform", "topics": topic, "transform.output.topic": clean,
		"transform.mapping": `double(value.data[0].credit) < 0.0 ? fail('negative credit') : ` + masking,
		"errors.tolerance":  "all", "errors.deadletterqueue.topic.name": dead, "ledger.topic": source["ledger.topic"],
	}
	create(ctx, t, c, name+"-mask", mask)
	create(ctx, t, c, name+"-copy", map[string]string{
		"connector.class": "sql", "topics": clean, "connection.url": fmt.Sprintf("mysql://%s:%s@%s/%s", server.User,
			server.Password, server.Addr, target),
	})
	row := func(id int, want string) {
		t.Helper()
		testkit.Eventually(t, 30*time.Second, "the row in the target", func() error {
			var email, credit string
			err := copies.QueryRowContext(ctx, "SELECT email, credit FROM customers WHERE id=?", id).Scan(&email, &credit)
			if err == nil && email+" "+credit != want {
				err = fmt.Errorf("%s %s", email, credit)
			}
			return err
		})
	}
	row(17, "*** 10.00")
	exec("UPDATE customers SET credit=12.5 WHERE id=17")
	exec("UPDATE customers SET credit=-3 WHERE id=18")
	row(17, "*** 12.50")

	page, err := c.Records(ctx, topic, api.RecordsQuery{Key: "17"})
	if err != nil || len(page.Records) != 2 || page.Next != "" {
		t.Fatalf("%+v, %v", page, err)
	}
	change := page.Records[0].Rows[0]
	if change.Op != "update" || len(change.Fields) != 3 || !change.Fields[0].Key || change.Fields[1].Changed ||
		!change.Fields[2].Changed ||
		change.Fields[2].Before.Text != "10.00" || change.Fields[2].After.Text != "12.50" {
		t.Errorf("%+v", change)
	}
	for _, from := range []string{"earliest", "1h", "0"} {
		if page, err := c.Records(ctx, topic, api.RecordsQuery{From: from, Limit: 1}); err != nil || len(page.Records) != 1 ||
			page.Next == "" {
			t.Errorf("from %s: %+v, %v", from, page, err)
		}
	}
	out := millrace(ctx, t, c, "topic", "records", topic, "--record-key", "17")
	if !strings.Contains(out, "10.00 → 12.50") {
		t.Errorf("on the command line:\n%s", out)
	}

	// The sink tells its group of a record after the row is in the target.
	var trail *api.Trail
	testkit.Eventually(t, 20*time.Second, "the sink is not behind", func() error {
		trail, err = c.Follow(ctx, topic, "17", "")
		if err != nil {
			t.Fatal(err)
		}
		if len(trail.Rows) == 1 && trail.Rows[0].Behind != 0 {
			return fmt.Errorf("by %d records", trail.Rows[0].Behind)
		}
		return nil
	})
	var at []string
	for _, s := range trail.Steps {
		at = append(at, strings.TrimPrefix(s.Record.Topic, name+"."))
		first := s.Record.Rows[0].Op == "create" && s.Of == nil // a row of the snapshot changed long before
		if !s.Exact || (s.TookMS == nil) != first || !first && *s.TookMS > 60_000 ||
			(s.Record.Topic == clean) != (s.Of != nil) {
			t.Errorf("%s: %+v", s.Record.Topic, s)
		}
	}
	if len(at) != 4 || at[3] != "clean" || trail.Steps[3].Record.Rows[0].Fields[1].After.Text != "***" {
		t.Errorf("steps at %q", at)
	}
	if len(trail.Rows) != 1 || len(trail.Rows[0].Fields) != 3 ||
		trail.Rows[0].Fields[2].After.Text != "12.50" || trail.Rows[0].Error != "" {
		t.Errorf("in the target: %+v", trail.Rows)
	}
	if strings.Contains(fmt.Sprint(trail.Rows), server.Password+"@") {
		t.Errorf("the password is shown: %+v", trail.Rows)
	}

	// The refused change: its cause, a mapping that can do it, and its way back.
	queue := func(open, replayed int64) *api.DeadLetterQueue {
		t.Helper()
		var q api.DeadLetterQueue
		testkit.Eventually(t, 20*time.Second, "dead letters", func() error {
			all, err := c.DeadLetters(ctx)
			if err == nil && (len(all) != 1 || all[0].Records != open || all[0].Replayed != replayed) {
				err = fmt.Errorf("%+v", all)
			}
			if err == nil {
				q = all[0]
			}
			return err
		})
		return &q
	}
	q := queue(1, 0)
	if len(q.Causes) != 1 || !strings.Contains(q.Causes[0].Reason, "negative credit") ||
		q.Causes[0].Connector != name+"-mask" {
		t.Fatalf("%+v", q)
	}
	cause := q.Causes[0].Cause
	for changes, want := range map[string]api.TrialCounts{mask["transform.mapping"]: {Failed: 1}, masking: {Changed: 1}} {
		tried, err := c.Try(ctx, api.Trial{
			Topic: dead, Cause: cause,
			Run: api.TrialRun{Connector: name + "-mask", Changes: map[string]string{"transform.mapping": changes}},
		})
		if err != nil || tried.Run != want || len(tried.Samples) != 1 || tried.Samples[0].Input.Topic != topic {
			t.Errorf("%s: %+v, %v", changes, tried, err)
		}
	}
	if _, err := c.Try(ctx, api.Trial{Topic: topic, Run: api.TrialRun{Mapping: "value.("}}); err == nil ||
		!strings.Contains(err.Error(), "transform.mapping") {
		t.Errorf("a mapping that is none: %v", err)
	}
	mask["transform.mapping"] = masking
	if _, err := c.PutConfig(ctx, name+"-mask", mask); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the mended connector runs", func() error {
		p, err := c.Progress(ctx, name+"-mask")
		if err == nil && (len(p.Tasks) != 1 || p.Tasks[0].State != "RUNNING") {
			err = fmt.Errorf("%+v", p)
		}
		return err
	})
	if out, err := c.ReplayLetters(ctx, dead, api.ReplayLetters{Cause: cause}); err != nil || out.Records[topic] != 1 ||
		out.More {
		t.Errorf("%+v, %v", out, err)
	}
	row(18, "*** -3.00")
	queue(0, 1)
	if out, err := c.ReplayLetters(ctx, dead, api.ReplayLetters{All: true}); err != nil || len(out.Records) != 0 {
		t.Errorf("a second replay: %+v, %v", out, err)
	}
}
