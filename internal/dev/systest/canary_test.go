package systest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A version gets a share of the keys, then another, while records flow and the node with the leader dies; it is promoted, and no key has gone back or changed its version more than
// once. One that fails records harms none of them, and is taken back by itself. Nothing is lost, doubled or out of its order.
func TestFunctionCanary(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	f := group(ctx, t, on(broker), "n1", "n2", "n3")
	c := clusterOf(f)
	node, function, topic := f.Nodes[1], stampFunction(t), testkit.UniqueName("numbers")
	deploy := []string{"function", "deploy", "stamp", "--file", function, "--config"}
	via(ctx, t, node, append(deploy, "by=v1")...)
	load := startStream(ctx, t, broker, topic, 10*time.Millisecond, 50)
	create(ctx, t, c, topic, map[string]string{"connector.class": "transform", "tasks.max": "2", "topics": topic, "transform.output.topic": topic + "-out", "function.name": "stamp"})
	running(ctx, t, c)
	passed(ctx, t, c, topic, 1000)

	said := via(ctx, t, node, append(deploy, "by=v2", "--canary", "20%")...)
	if !strings.Contains(said, "20 % of the keys go to version 2, in 2 of 2 tasks") ||
		!strings.Contains(said, "stamp  version 1") {
		t.Error(said)
	}
	passed(ctx, t, c, topic, 2000)
	if said = refusal(ctx, t, node, "function", "shadow", "stamp", "2"); !strings.Contains(said,
		"promote it or roll it back first") {
		t.Error(said)
	}
	victim := leaderOf(ctx, t, f, c)
	victim.Kill()
	c, node = clusterOf(f, victim), alive(f)
	passed(ctx, t, c, topic, 2000)
	said = via(ctx, t, node, "function", "canary", "stamp", "--share", "60")
	if !strings.Contains(said, "60 % of the keys go to version 2, in 2 of 2 tasks") {
		t.Error(said)
	}
	passed(ctx, t, c, topic, 2000)
	got, err := c.Function(ctx, "stamp")
	if err != nil || got.Canary == nil || got.Canary.Worse != 0 || got.Canary.Usage.RecordsIn == 0 || got.Canary.CurrentUsage.RecordsIn == 0 || got.Canary.Usage.BusySeconds == 0 {
		t.Errorf("%+v, %v", got, err)
	}
	for _, version := range []string{"1", "2"} {
		records := 0.0
		for _, n := range f.Nodes {
			if n != victim {
				for task := range 2 {
					v, _ := value(metricsOf(t, n.REST), fmt.Sprintf(`millrace_function_canary_records_total{connector=%q,function="stamp",task="%d",version=%q}`, topic, task, version))
					records += v
				}
			}
		}
		if records == 0 {
			t.Errorf("the metrics have no records of version %s", version)
		}
	}
	said = via(ctx, t, node, "function", "promote", "stamp")
	if !strings.Contains(said, "version 2") || !strings.Contains(said, "works in 2 of 2 tasks") || strings.Contains(said, "canary") {
		t.Error(said)
	}
	passed(ctx, t, c, topic, 1000)

	via(ctx, t, node, append(deploy, "by=v3", "--config", "fail.every=5", "--canary", "50")...)
	testkit.Eventually(t, 40*time.Second, "version 3 is taken back by itself", func() error {
		got, err := c.Function(ctx, "stamp")
		if err == nil && (got.Canary == nil || !strings.Contains(got.Canary.Ended, "that version 2 can process")) {
			err = fmt.Errorf("%+v", got.Canary)
		}
		return err
	})
	time.Sleep(500 * time.Millisecond)
	passed(ctx, t, c, topic, 1000)
	n, early, late := load.end(t), 0, 0
	for key, got := range versionsOf(ctx, t, broker, topic+"-out", n) {
		if len(got) < 2 || got[0] != "v1" || got[1] != "v2" || got[len(got)-1] != "v2" || slices.Contains(got[1:], "v1") {
			t.Errorf("key %s was made by %v", key, got)
		}
		if slices.Contains(got, "v3") {
			early++
		} else {
			late++
		}
	}
	if early < 5 || late < 25 {
		t.Errorf("%d keys went through version 3, %d did not", early, late)
	}
}
