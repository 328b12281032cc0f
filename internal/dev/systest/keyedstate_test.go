package systest

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// buildProgram compiles a package into a folder of its own, and returns the program's path.
func buildProgram(t *testing.T, pkg string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), filepath.Base(pkg))
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", path, pkg).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}

func startWorker(t *testing.T, f *fleet.Fleet, id string, args ...string) *fleet.Node {
	t.Helper()
	n, err := f.Add(id, append(args, "--roles", "worker")...)
	if err == nil {
		err = n.Start()
	}
	if err == nil {
		err = n.WaitReady(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// awaitTask waits until the only task of a connector meets a condition.
func awaitTask(t *testing.T, c fleet.Cluster, connector, what string, ok func(api.TaskProgress) bool) {
	t.Helper()
	testkit.Eventually(t, 2*time.Minute, what, func() error {
		p, err := c.Progress(t.Context(), connector)
		if err == nil && (len(p.Tasks) != 1 || !ok(p.Tasks[0])) {
			err = fmt.Errorf("%+v", p)
		}
		return err
	})
}

// A function counts each record once on real Kafka, through scaling to zero, a new version, a move and a kill.
func TestStateSurvives(t *testing.T) {
	t.Parallel()
	const keys = 1500
	ctx, name, k := t.Context(), testkit.UniqueName("count"), kafka.Config{Brokers: strings.Split(testkit.Kafka(t), ",")}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin, err := kafka.NewAdmin(ctx, k)
	check(err)
	defer admin.Close()
	check(admin.EnsureTopic(ctx, name, kafka.TopicConfig{Partitions: 1, Replication: 1}))
	producer, err := kafka.NewProducer(ctx, k, name, kafka.ProducerOptions{})
	check(err)
	defer producer.Close()
	rounds := 0
	write := func() { // one record for each key
		rounds++
		msgs := make([]kafka.Message, keys)
		for i := range msgs {
			msgs[i] = kafka.Message{Topic: name, Value: fmt.Appendf(nil, `{"customer_id":%d}`, i)}
		}
		check(errors.Join(producer.Send(ctx, msgs), producer.Commit(ctx)))
	}
	counted := func(what string) {
		write()
		testkit.Eventually(t, 2*time.Minute, what, func() error {
			n := 0
			err := kafka.ReadToEnd(ctx, k, admin, name+".out", nil, func(m kafka.Fetched) error {
				if want := fmt.Sprintf(`{"customer_id":%d,"n":%d}`, n%keys, n/keys+1); string(m.Value) != want {
					t.Fatalf("%s: got %s, want %s", what, m.Value, want)
				}
				n++
				return nil
			})
			if err == nil && n != rounds*keys {
				err = fmt.Errorf("%d of %d records", n, rounds*keys)
			}
			return err
		})
	}
	f, cluster := nodes(t, 1, "--brokers", strings.Join(k.Brokers, ","), "--roles", "coordinator")
	first, u := startWorker(t, f, "first"), pipelineUser{t: t, node: f.Nodes[0]}
	deploy := []string{"function", "deploy", "count", "--command", buildProgram(t, "../bench/handlers") + " counting"}
	via(ctx, t, u.node, deploy...)
	command := "connector create " + name + " connector.class=transform function.name=count topics=" + name +
		" transform.output.topic=" + name + ".out transform.state.enabled=true batch.max.records=200" +
		" function.instances.min=0 function.idle.timeout.ms=300"
	u.isRefused(command+" tasks.max=2", "a connector with state runs as one task")
	u.runs(command)
	counted("the first counts")

	awaitTask(t, cluster, name, "no instance", func(p api.TaskProgress) bool {
		return p.Function != nil && p.Function.Invocations > 0 && p.Function.Instances == 0
	})
	counted("counts after scaling to zero")

	write()
	via(ctx, t, u.node, append(deploy, "--env", "VERSION=2")...)
	awaitTask(t, cluster, name, "version 2", func(p api.TaskProgress) bool {
		return p.Function != nil && p.Function.Version == "2"
	})
	counted("counts of a new version")

	second := startWorker(t, f, "second")
	write()
	check(first.Stop(time.Minute))
	counted("counts after a move")

	// An open transaction at the end of the changelog holds the restore up.
	changelog := "connect-" + name + "-state"
	write()
	second.Kill()
	check(producer.Send(ctx, []kafka.Message{{Topic: changelog, Key: []byte("unused")}}))
	check(first.Start())
	awaitTask(t, cluster, name, "the restore's progress", func(p api.TaskProgress) bool {
		return p.Worker == "first" && strings.HasPrefix(p.Detail["state"], "restoring: offset ")
	})
	counted("counts after a kill")
	statusSays(t, cluster, name, "state:restored ", true)
	u.runs("topic records "+changelog+" --record-key 17", fmt.Sprintf("value %d", rounds))
}
