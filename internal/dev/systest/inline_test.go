package systest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A sink runs a deployed function on its messages, without a topic between, while the worker that has its task dies and a new version takes over: each record is in the files once, made by one of
// the versions, and what the function fails is a dead letter.
func TestFunctionInSink(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	f := group(ctx, t, on(broker), "n1", "n2", "n3")
	c := clusterOf(f)
	function, topic, dir := stampFunction(t), testkit.UniqueName("numbers"), t.TempDir()
	deploy := []string{"function", "deploy", "stamp", "--file", function, "--config", "fail.every=1000", "--config"}
	via(ctx, t, f.Nodes[1], append(deploy, "plus=1000000")...)
	load := startStream(ctx, t, broker, topic, 10*time.Millisecond, 50)
	config := map[string]string{
		"connector.class": "file", "tasks.max": "2", "topics": topic, "file.path": dir, "errors.tolerance": "all", "errors.deadletterqueue.topic.name": topic + "-dead",
		"errors.deadletterqueue.topic.replication.factor": "1", "transforms": "f,name", "transforms.f.type": "function", "transforms.f.function.name": "stmp",
		"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false", "transforms.name.type": "InsertField$Value", "transforms.name.static.field": "via", "transforms.name.static.value": "sink",
	}
	if _, err := c.Create(ctx, topic, config); err == nil || !strings.Contains(err.Error(), `transforms.f.function.name: no function with this name is deployed. Did you mean "stamp"`) {
		t.Errorf("a function that is not there: %v", err)
	}
	config["transforms.f.function.name"] = "stamp"
	create(ctx, t, c, topic, config)
	running(ctx, t, c)
	passed(ctx, t, c, topic, 2000)
	if said := refusal(ctx, t, f.Nodes[1], "function", "delete", "stamp"); !strings.Contains(said,
		"Connectors use function stamp: "+topic) {
		t.Error(said)
	}
	for _, args := range [][]string{{"function", "usage"}, {"function", "usage", topic}} {
		testkit.Eventually(t, 10*time.Second, "the workers have reported the usage", func() error {
			said, err := exec.CommandContext(ctx, bin, append([]string{"--url", f.Nodes[1].REST}, args...)...).CombinedOutput()
			if err != nil || !bytes.Contains(said, []byte(topic)) || !bytes.Contains(said, []byte("stamp")) {
				return fmt.Errorf("%v: %w: %s", args, err, said)
			}
			return nil
		})
	}
	victim := leaderOf(ctx, t, f, c)
	victim.Kill()
	c = clusterOf(f, victim)
	passed(ctx, t, c, topic, 2000)
	if said := via(ctx, t, alive(f), append(deploy, "plus=2000000")...); !strings.Contains(said, "works in 2 of 2 tasks") {
		t.Error(said)
	}
	passed(ctx, t, c, topic, 2000)
	n := load.end(t)
	var seen []int
	testkit.Eventually(t, 40*time.Second, "all numbers in the files", func() (err error) {
		seen, err = numbersIn(dir)
		if want := n - (n+999)/1000; err == nil && len(seen) < want {
			err = fmt.Errorf("%d of %d", len(seen), want)
		}
		return err
	})
	slices.Sort(seen)
	for i, v := range seen {
		if want := i + 1 + i/999; v != want {
			t.Fatalf("number %d is missing, or %d is there twice", want, v)
		}
	}
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	testkit.Eventually(t, 20*time.Second, "each failed record is a dead letter", func() error {
		letters := map[string]bool{} // a sink may write a dead letter twice
		err := kafka.ReadToEnd(ctx, k, a, topic+"-dead", nil, func(m kafka.Fetched) error {
			letters[string(m.Value)] = true
			return nil
		})
		if err == nil && len(letters) != (n+999)/1000 {
			err = fmt.Errorf("%d of %d records are", len(letters), n)
		}
		return err
	})
}

// numbersIn reads what the files hold.
func numbersIn(dir string) (out []int, err error) {
	by := map[int]int{}
	err = filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() || !strings.Contains(path, ".jsonl") /* also one that grows */ {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			var v struct {
				N   int
				Via string
			}
			if err := json.Unmarshal(lines.Bytes(), &v); err != nil {
				return fmt.Errorf("%s: %w", lines.Text(), err)
			}
			if v.Via != "sink" || v.N < 1_000_000 {
				return fmt.Errorf("%s did not go through the function and the transform", lines.Text())
			}
			by[v.N/1_000_000]++
			out = append(out, v.N%1_000_000)
		}
		return nil
	})
	if err == nil && (by[1] == 0 || by[2] == 0) {
		err = errors.New("one of the versions made nothing")
	}
	return out, err
}

// A source's events go through a function and come out once each, though the worker dies; a mapping in a source sees what is written.
func TestFunctionInSource(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	server, broker := testkit.MariaDB(t), testkit.Kafka(t)
	db, name := testkit.Database(t, server)
	if _, err := db.ExecContext(ctx, "CREATE TABLE orders (id int PRIMARY KEY, email varchar(50), phone varchar(20), quantity int, unit_price decimal(8,2))"); err != nil {
		t.Fatal(err)
	}
	f := group(ctx, t, on(broker), "n1", "n2", "n3")
	c := clusterOf(f)
	prefix := testkit.UniqueName("in")
	for kind, more := range map[string]map[string]string{
		"function": {"transforms.f.type": "function", "transforms.f.function.command": mask, "transforms.f.function.instances.max": "3"},
		"mapping":  {"transforms.f.type": "mapping", "transforms.f.expression": `int(value.data[0].id) % 10 == 0 ? drop : {'value': value.rows(r, r.change('email', '***'))}`},
	} {
		config := sourceConfig(server, name, prefix+kind)
		config["transforms"] = "f"
		maps.Copy(config, more)
		create(ctx, t, c, prefix+kind, config)
	}
	running(ctx, t, c)
	rows := 0
	insert := func(until time.Duration) {
		t.Helper()
		for end := time.Now().Add(until); time.Now().Before(end); rows++ {
			if _, err := db.ExecContext(ctx, "INSERT INTO orders VALUES (?, ?, '12345', 2, 1.5)", rows, fmt.Sprintf("%d@example.com", rows)); err != nil {
				t.Fatal(err)
			}
		}
	}
	// A snapshot that is broken off is read again, with rows whose changes have been written: so first it ends, and its end is stored with the first changes.
	for _, kind := range []string{"function", "mapping"} {
		testkit.Eventually(t, 60*time.Second, "the snapshot ends", func() error {
			p, err := c.Progress(ctx, prefix+kind)
			if err == nil && (len(p.Tasks) != 1 || p.Tasks[0].Detail["phase"] != "streaming") {
				err = fmt.Errorf("%+v", p.Tasks)
			}
			return err
		})
	}
	insert(time.Second)
	for _, kind := range []string{"function", "mapping"} {
		testkit.Eventually(t, 60*time.Second, "changes are written", func() error {
			seen, err := masked(ctx, broker, prefix+kind+"."+name+".orders")
			if err == nil && len(seen) == 0 {
				err = errors.New("none")
			}
			return err
		})
	}
	victim := leaderOf(ctx, t, f, c)
	victim.Kill()
	insert(2 * time.Second)
	for kind, want := range map[string]int{"function": rows, "mapping": rows - (rows+9)/10} {
		testkit.Eventually(t, 60*time.Second, fmt.Sprintf("%d rows by a %s", want, kind), func() error {
			seen, err := masked(ctx, broker, prefix+kind+"."+name+".orders")
			if err == nil && len(seen) != want {
				err = fmt.Errorf("%d", len(seen))
			}
			return err
		})
	}
}

// masked reads the ids of the rows in a topic, each of which must be there once, with its email masked.
func masked(ctx context.Context, broker, topic string) (map[string]bool, error) {
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	seen := map[string]bool{}
	return seen, kafka.ReadToEnd(ctx, k, a, topic, nil, func(m kafka.Fetched) error {
		var v struct{ Data []struct{ ID, Email string } }
		if err := json.Unmarshal(m.Value, &v); err != nil {
			return err
		}
		if len(v.Data) != 1 || !strings.Contains(v.Data[0].Email, "***") || seen[v.Data[0].ID] {
			return fmt.Errorf("%s", m.Value)
		}
		seen[v.Data[0].ID] = true
		return nil
	})
}
