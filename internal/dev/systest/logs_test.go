package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A connector's log lines are had from any node, whichever node wrote them; what a reference resolves to is in none of them.
func TestConnectorLogs(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	const secret = "hunter2"
	f, c := sickNodesWithEnv(t, []string{"LOGS_SECRET=" + secret}, 1, "--brokers", embeddedBroker(t))
	second, err := f.Add("node2", "--roles", "worker") // of two coordinators the one that is left does not lead
	if err == nil {
		err = second.Start()
	}
	if err == nil {
		err = second.WaitReady(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	create(ctx, t, c, "sick", map[string]string{"connector.class": "chaos-sink", "topics": "none", "tasks.max": "2", "restart.backoff.ms": "100"})
	var logs *api.Logs
	testkit.Eventually(t, 30*time.Second, "both nodes have lines of tasks", func() (err error) {
		logs, err = api.NewClient(f.Nodes[1].REST).Logs(ctx, "sick")
		if err != nil {
			return err
		}
		for _, n := range f.Nodes {
			if !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return l.Node == n.ID && l.Task != nil }) {
				return fmt.Errorf("none of %s: %+v", n.ID, logs)
			}
		}
		return nil
	})
	for i, l := range logs.Lines {
		if l.Text == "" || l.Level == "" || l.Seq == 0 || i > 0 && l.AtUnixMS < logs.Lines[i-1].AtUnixMS {
			t.Errorf("line %d: %+v", i, l)
		}
	}
	for line := range strings.SplitSeq(strings.TrimSpace(millrace(ctx, t, c, "connector", "logs", "sick", "--task", "1")), "\n") {
		if fields := strings.Fields(line); len(fields) < 5 || fields[3] != "1" || !strings.Contains(line, "msg=") {
			t.Errorf("a line of task 1: %q", line)
		}
	}
	create(ctx, t, c, "broken", map[string]string{"connector.class": "file", "topics": "none", "file.path": "/proc/${env:LOGS_SECRET}", "restart.backoff.ms": "100"})
	testkit.Eventually(t, 30*time.Second, "the failure is in the log", func() error {
		logs, err := c.Logs(ctx, "broken")
		if text := fmt.Sprintf("%+v", logs); err != nil || !strings.Contains(text, "/proc/${env:LOGS_SECRET}") || strings.Contains(text, secret) {
			return fmt.Errorf("%s %w", text, err)
		}
		return nil
	})
	if status, body := do(t, f.Nodes[0].REST, "GET", "/millrace/v1/connectors/nope/logs", "", ""); status != 404 || !strings.Contains(body, "Connector nope not found") {
		t.Errorf("logs of what is not there: %d %s", status, body)
	}
	// A node that is gone is named, and the others' lines are there.
	f.Nodes[1].Kill()
	testkit.Eventually(t, 30*time.Second, "the other's lines are there", func() error {
		logs, err := c.Logs(ctx, "sick")
		if err != nil {
			return err
		}
		if len(logs.Lines) == 0 || len(logs.Unreachable) != 1 || "http://"+logs.Unreachable[0] != f.Nodes[1].REST {
			return fmt.Errorf("%d lines, unreachable %v", len(logs.Lines), logs.Unreachable)
		}
		return nil
	})
}

// With --follow a connector's lines come as they are written, each once, over a restart of the node, until the connector is gone.
func TestFollowLogs(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	f, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, c, "shop", map[string]string{"connector.class": "file", "topics": "none", "file.path": t.TempDir()})
	followed := exec.CommandContext(ctx, bin, "--url", c.URL, "connector", "logs", "shop", "--follow", "--json")
	file, err := os.Create(filepath.Join(t.TempDir(), "followed"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	followed.Stdout, followed.Stderr = file, file
	out := func() string {
		b, err := os.ReadFile(file.Name())
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	if err := followed.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- followed.Wait() }()
	begins := 0
	begun := func(when string) {
		t.Helper()
		begins++
		testkit.Eventually(t, 20*time.Second, "the lines "+when, func() error {
			if n := strings.Count(out(), "msg=starting component=worker epoch="); n < 2*begins {
				return fmt.Errorf("%d starts of units, want %d\n%s", n, 2*begins, out())
			}
			return nil
		})
	}
	begun("at first")
	if err := c.Restart(ctx, "shop", true, false); err != nil {
		t.Fatal(err)
	}
	begun("after a restart of the connector")
	f.Nodes[0].Kill()
	testkit.Eventually(t, 20*time.Second, "that nobody answers is said", func() error {
		if !strings.Contains(out(), "the node does not answer, trying again: ") {
			return errors.New(out())
		}
		return nil
	})
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	begun("after a restart of the node")
	if err := c.Delete(ctx, "shop"); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err == nil || !strings.Contains(out(), "Connector shop not found") {
		t.Errorf("at the end: %v\n%s", err, out())
	}
	lines, seen := 0, map[int64]bool{}
	for line := range strings.Lines(out()) {
		var l api.LogLine
		if json.Unmarshal([]byte(line), &l) != nil {
			continue // told the user
		}
		if lines++; seen[l.Seq] {
			t.Errorf("twice: %s", line)
		}
		seen[l.Seq] = true
	}
	if lines < 6 || strings.Count(out(), "trying again") != 1 || strings.Count(out(), "the node answers again") != 1 {
		t.Errorf("%d lines\n%s", lines, out())
	}
}
