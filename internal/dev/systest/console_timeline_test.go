package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

// A connector's events survive a kill of the leader, and a restart while Kafka is away. Kafka gets no secret. A
// connector that is created again begins with an empty timeline.
func TestTimelineSurvivesLeaders(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 3*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	options := embedded.Options{Addr: testkit.FreePort(t), DataDir: t.TempDir()}
	broker, err := embedded.Start(options)
	must(err)
	t.Cleanup(func() { broker.Close() })
	f, c := nodes(t, 1, "--brokers", broker.Addr())
	restart := func() {
		t.Helper()
		f.Nodes[0].Kill()
		must(f.Nodes[0].Start())
		must(f.Nodes[0].WaitReady(ctx))
	}
	data := t.TempDir()
	must(os.WriteFile(filepath.Join(data, "a.jsonl"), []byte("{\"id\":1}\n"), 0o600))
	const secret = "ann:correct-horse"
	mapping := map[string]string{
		"connector.class": "transform", "topics": "in", "transform.output.topic": "out",
		"transform.mapping": "fail('login " + secret + " refused')", "function.env.LOGIN": secret,
	}
	create(ctx, t, c, "in", map[string]string{"connector.class": "file-source", "file.path": data, "topic": "in"})
	_, err = c.Create(ctx, "sick", mapping)
	must(err)
	// await waits for an event of the task, and returns all events.
	await := func(kind string, restored bool) (e *api.Events) {
		t.Helper()
		testkit.Eventually(t, time.Minute, "the timeline has "+kind, func() (err error) {
			e, err = c.Events(ctx, "sick")
			if err == nil && (e.Restored != restored ||
				!slices.ContainsFunc(e.Events, func(x api.Event) bool { return x.Event == kind && x.Task != nil })) {
				err = fmt.Errorf("%+v", e)
			}
			return err
		})
		return e
	}
	awaitStored := func(text string) {
		t.Helper()
		k := kafka.Config{Brokers: []string{options.Addr}}
		a, err := kafka.NewAdmin(ctx, k)
		must(err)
		defer a.Close()
		testkit.Eventually(t, time.Minute, "Kafka has "+text, func() error {
			var all strings.Builder
			err := kafka.ReadToEnd(ctx, k, a, "__millrace-events", nil, func(m kafka.Fetched) error {
				all.Write(m.Value)
				return nil
			})
			if strings.Contains(all.String(), secret) {
				t.Fatalf("Kafka has the secret: %s", &all)
			}
			if err == nil && !strings.Contains(all.String(), text) {
				err = fmt.Errorf("it has %s", &all)
			}
			return err
		})
	}
	before := await("QUARANTINED", true).Events
	for i := range before {
		before[i].Detail = strings.ReplaceAll(before[i].Detail, secret, "[hidden]")
	}
	awaitStored("login [hidden] refused")

	broker.Close()
	restart()
	must(c.Pause(ctx, "sick")) // the cluster works without Kafka
	await("PAUSED", false)
	broker, err = embedded.Start(options)
	must(err)
	await("QUARANTINED", true)
	awaitStored("PAUSED")
	restart()
	if diff := cmp.Diff(before, await("PAUSED", true).Events[:len(before)]); diff != "" {
		t.Errorf("the first leader's events (-) and the third leader's (+):\n%s", diff)
	}

	must(c.Delete(ctx, "sick"))
	mapping["transform.mapping"] = "keep"
	_, err = c.Create(ctx, "sick", mapping)
	must(err)
	restart()
	if e := await("RUNNING", true); strings.Contains(fmt.Sprint(e.Events), "refused") {
		t.Errorf("a new connector has the events of a deleted one: %+v", e)
	}
}
