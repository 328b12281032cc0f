package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// I2, I3: a source and a sink of a program lose no record and repeat none, though the node and the programs are killed
// under load. The sink only inserts, and its table has no key, so that a repeated row would show.
func TestPrograms(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	dir := t.TempDir()
	program := filepath.Join(dir, "outside")
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", program,
		"../testkit/outside").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	server := testkit.MariaDB(t)
	db, name := testkit.Database(t, server)
	broker := embeddedBroker(t)
	f, cluster := nodes(t, 1, "--plugin.path", dir, "--brokers", broker)

	lines := filepath.Join(t.TempDir(), "lines")
	file, err := os.Create(lines)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	written := 0
	write := func(n int) {
		t.Helper()
		var text strings.Builder
		for range n {
			written++
			fmt.Fprintf(&text, "{\"id\":%d,\"name\":\"line %d\"}\n", written, written)
		}
		if _, err := file.WriteString(text.String()); err != nil {
			t.Fatal(err)
		}
	}
	write(20_000)
	create(ctx, t, cluster, "lines", map[string]string{
		"connector.class": "outside-lines", "file": lines, "topic": "lines", "batch.size": "100",
	})
	create(ctx, t, cluster, "rows", map[string]string{
		"connector.class": "outside-sql", "topics": "lines", "value.converter": "json", "pk.mode": "none",
		"insert.mode":    "insert",
		"connection.url": fmt.Sprintf("mysql://%s:%s@%s/%s", server.User, server.Password, server.Addr, name),
	})
	stored := func() (rows, ids int, err error) {
		err = db.QueryRowContext(ctx, "SELECT count(*), count(DISTINCT id) FROM `lines`").Scan(&rows, &ids)
		return rows, ids, err
	}
	for i := range 6 {
		before, _, _ := stored()
		testkit.Eventually(t, time.Minute, "records flow", func() error {
			rows, _, err := stored()
			if err == nil && rows <= before && rows < written {
				err = fmt.Errorf("the sink has written %d rows", rows)
			}
			return err
		})
		write(20_000)
		if i%2 == 0 {
			killPrograms(t, program)
			continue
		}
		f.Nodes[0].Kill()
		if err := f.Nodes[0].Start(); err != nil {
			t.Fatal(err)
		}
		if err := f.Nodes[0].WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, 2*time.Minute, "the sink has each line once", func() error {
		rows, ids, err := stored()
		if err == nil && (rows != written || ids != written) {
			err = fmt.Errorf("%d rows with %d lines, want %d", rows, ids, written)
		}
		return err
	})
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	n := 0
	err = kafka.ReadToEnd(ctx, k, a, "lines", nil, func(m kafka.Fetched) error {
		if n++; !strings.HasPrefix(string(m.Value), fmt.Sprintf(`{"id":%d,`, n)) {
			return fmt.Errorf("record %d is %q", n, m.Value)
		}
		return nil
	})
	if err != nil || n != written {
		t.Errorf("the topic has %d records, want each of %d lines once: %v", n, written, err)
	}
}

// killPrograms kills the processes of a program, when the source and the sink both have theirs.
func killPrograms(t *testing.T, program string) {
	t.Helper()
	var pids []int
	testkit.Eventually(t, time.Minute, "each connector has a process", func() error {
		all, err := filepath.Glob("/proc/[0-9]*/exe")
		if err != nil {
			return err
		}
		pids = nil
		for _, link := range all {
			if exe, err := os.Readlink(link); err != nil || exe != program {
				continue // of another test, or gone
			}
			var pid int
			if _, err := fmt.Sscanf(link, "/proc/%d/exe", &pid); err != nil {
				return err
			}
			pids = append(pids, pid)
		}
		if len(pids) < 2 {
			return fmt.Errorf("%d processes", len(pids))
		}
		return nil
	})
	killed := 0
	for _, pid := range pids {
		if p, err := os.FindProcess(pid); err == nil && p.Kill() == nil {
			killed++
		}
	}
	if killed < 2 {
		t.Errorf("%d of the processes %v were killed, want one for each connector", killed, pids)
	}
}
