package systest

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/migrate"
)

// A Debezium connector runs on the real Kafka Connect while its database is written to. Its shadow is found equal; one whose config was made
// to differ is not, and the report names the column. What a run made is gone after it.
func TestShadow(t *testing.T) {
	t.Parallel()
	url := testkit.NeedConnect(t)
	for _, kind := range []string{"mysql", "mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			shadowWhileWriting(t, url, kind)
		})
	}
}

// otherPrices is a setting with which a shadow writes the column price differently.
const otherPrices = "decimal.handling.mode=string"

func shadowWhileWriting(t *testing.T, url, kind string) {
	ctx, cancel := context.WithDeadline(t.Context(), testkit.Deadline(5*time.Minute))
	defer cancel()
	db, name, config, namespace := debeziumSource(t, kind)
	if _, err := db.ExecContext(ctx, "CREATE TABLE orders (id int PRIMARY KEY, price decimal(8,2) NOT NULL, note varchar(20)); INSERT INTO orders VALUES (-1, 1, 'old')"); err != nil {
		t.Fatal(err)
	}
	_, c := nodes(t, 1, "--brokers", testkit.Kafka(t), "--offsets-topic", testkit.UniqueName("offsets"))
	theirs := connect(t, url, name, kind)
	config["topic.prefix"], config["provide.transaction.metadata"], config["value.converter.schemas.enable"] = theirs.prefix, "true", "true"
	if delete(config, "include.schema.changes"); kind == "postgres" {
		config["xmin.fetch.interval.ms"] = "0"
	}
	theirs.post(config)
	connector, topic := "diff-"+name, theirs.prefix+"."+namespace+".orders"
	// Debezium loses records if it restarts within a key change or a delete (dbz 2549), and the shadow reports that.
	var restarted atomic.Bool
	// Each run of the command reads all records so far, so a faster writer would outrun a busy machine.
	w := writeOn(250*time.Millisecond, func(n int) error { return changeOrders(ctx, db, n, restarted.Load()) })
	there := api.NewClient(url)
	testkit.Eventually(t, time.Minute, "changes by Debezium", func() error {
		if n := len(theirs.fetch(ctx, t)[topic]); n < 5 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	testkit.Eventually(t, 20*time.Second, "a restart, with which it stores its offsets", func() error { // refused while Kafka Connect takes in somebody's config
		return there.Restart(ctx, connector, true, false)
	})
	testkit.Eventually(t, time.Minute, "an offset of Debezium's after its snapshot", func() error {
		o, err := there.Offsets(ctx, connector)
		if err == nil && (len(o.Offsets) != 1 || o.Offsets[0].Offset["snapshot"] != nil && o.Offsets[0].Offset["snapshot_completed"] != true ||
			kind == "postgres" && o.Offsets[0].Offset["lsn_commit"] == nil) {
			err = fmt.Errorf("%+v", o)
		}
		return err
	})
	restarted.Store(true)
	testkit.Eventually(t, time.Minute, "a tombstone by Debezium", func() error {
		if !slices.ContainsFunc(theirs.fetch(ctx, t)[topic], func(m kafka.Fetched) bool { return m.Value == nil }) {
			return errors.New("there is none")
		}
		return nil
	})

	equal, code := shadowRun(ctx, t, c, url, connector, "--caught-up")
	if code != 0 || equal.Verdict != migrate.Equal || equal.Compared == 0 || equal.Same != equal.Compared || !slices.Contains(equal.Topics, topic) || !strings.HasPrefix(equal.Reason, "caught up") {
		report, _ := json.Marshal(equal)
		t.Errorf("exit code %d, %s", code, report)
	}

	other, code := shadowRun(ctx, t, c, url, connector, "--set", otherPrices, "--records", "20")
	if code != 4 || other.Verdict != migrate.Different || other.Compared < 20 {
		t.Fatalf("exit code %d, %+v", code, other)
	}
	for _, d := range other.Differences {
		if !strings.Contains(d.Path, "price") || d.Topic != topic {
			t.Errorf("a difference that was not planted: %+v", d)
		}
	}
	if !slices.ContainsFunc(other.Differences, func(d *migrate.DifferenceClass) bool {
		return d.Path == "value.payload.after.price" && d.Records > 0 && d.Sample.There != "" && d.Sample.Here != "" && d.Sample.Key != ""
	}) {
		t.Errorf("the planted difference is not named: %+v", other.Differences)
	}
	nothingLeft(ctx, t, c, theirs.brokers, connector, other.Prefix)

	// On a busy machine, the command may still read Debezium's older records when it is interrupted.
	cut, want := interruptedShadow(ctx, t, c, url, connector), migrate.Different
	if cut.Compared == 0 {
		want = migrate.Unproven
	}
	if cut.Verdict != want || cut.Reason != "interrupted" {
		t.Errorf("%+v", cut)
	}
	nothingLeft(ctx, t, c, theirs.brokers, connector, cut.Prefix)
	// Nobody else has written to the old topics.
	w.stop(t)
	seen := map[string]bool{}
	for _, m := range theirs.fetch(ctx, t)[topic] {
		var e struct {
			Payload struct {
				Op     string
				Source struct {
					File          string
					Pos, Row, Lsn int64
				}
			}
		}
		if m.Value == nil || json.Unmarshal(m.Value, &e) != nil || e.Payload.Op == "r" {
			continue
		}
		if at := fmt.Sprint(e.Payload); seen[at] {
			t.Fatalf("offset %d of %s repeats %s", m.Offset, topic, at)
		} else {
			seen[at] = true
		}
	}
}

// changeOrders is a transaction with inserts and an update. With deletes, it also changes a key and deletes a row.
func changeOrders(ctx context.Context, db *sql.DB, n int, deletes bool) error {
	changes := fmt.Sprintf(`INSERT INTO orders VALUES (%d, %d.25, 'a'), (%d, 7, NULL);
		UPDATE orders SET price=price+0.5 WHERE id IN (%[1]d, %[3]d);`, 3*n, n%1000, 3*n+1)
	if deletes {
		changes += fmt.Sprintf("UPDATE orders SET id=%d WHERE id=%d; DELETE FROM orders WHERE id=%d;", 3*n+2, 3*n+1, 3*n)
	}
	_, err := db.ExecContext(ctx, "BEGIN; "+changes+" COMMIT")
	return err
}

// shadowRun runs the command, and returns its report and exit code.
func shadowRun(ctx context.Context, t *testing.T, c fleet.Cluster, url, connector string, more ...string) (*migrate.Equivalence, int) {
	t.Helper()
	cmd := shadowCommand(ctx, c, url, connector, more...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return shadowReport(t, cmd)
}

// interruptedShadow runs it with a setting that changes a column, and presses Ctrl-C once it has written some records.
func interruptedShadow(ctx context.Context, t *testing.T, c fleet.Cluster, url, connector string) *migrate.Equivalence {
	t.Helper()
	cmd := shadowCommand(ctx, c, url, connector, "--set", otherPrices)
	said, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer said.Close()
	cmd.Stderr = said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var before *uint64 // what it has written before it compares
	testkit.Eventually(t, time.Minute, "records of the shadow", func() error {
		if b, _ := os.ReadFile(said.Name()); !bytes.Contains(b, []byte("runs here as")) {
			return fmt.Errorf("it has said: %s", b)
		}
		p, err := c.Progress(ctx, connector+"-shadow")
		if err == nil && len(p.Tasks) > 0 && before == nil {
			before = &p.Tasks[0].RecordsOut
		}
		if err == nil && (before == nil || len(p.Tasks) == 0 || p.Tasks[0].RecordsOut < *before+50) {
			err = fmt.Errorf("%+v", p.Tasks)
		}
		return err
	})
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	out, code := shadowReport(t, cmd)
	if code != 4 {
		t.Errorf("exit code %d", code)
	}
	return out
}

func shadowCommand(ctx context.Context, c fleet.Cluster, url, connector string, more ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, bin, append([]string{"--url", c.URL, "--json", "migrate", "kafka-connect", url, connector, "--shadow"}, more...)...)
	cmd.Stdout, cmd.Stderr = &bytes.Buffer{}, &bytes.Buffer{}
	return cmd
}

// shadowReport is what a command that runs answers at its end.
func shadowReport(t *testing.T, cmd *exec.Cmd) (*migrate.Equivalence, int) {
	t.Helper()
	_ = cmd.Wait()
	stdout := cmd.Stdout.(*bytes.Buffer)
	var out []*migrate.Equivalence
	if err := json.Unmarshal(stdout.Bytes(), &out); err != nil || len(out) != 1 {
		said := cmd.Stderr
		if f, ok := said.(*os.File); ok {
			b, _ := os.ReadFile(f.Name())
			said = bytes.NewBuffer(b)
		}
		t.Fatalf("%v: %v\n%s\n%s", cmd.Args, err, stdout, said)
	}
	return out[0], cmd.ProcessState.ExitCode()
}

func nothingLeft(ctx context.Context, t *testing.T, c fleet.Cluster, brokers []string, connector, prefix string) {
	t.Helper()
	if names, err := c.Connectors(ctx); err != nil || len(names) > 0 {
		t.Errorf("connectors are left: %v, %v", names, err)
	}
	a, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: brokers, ClientID: "systest"})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	testkit.Eventually(t, 30*time.Second, "no topic of the shadow of "+connector, func() error {
		topics, err := a.Topics(ctx)
		for _, topic := range topics {
			if strings.HasPrefix(topic, prefix) {
				return fmt.Errorf("%s is left", topic)
			}
		}
		return err
	})
}
