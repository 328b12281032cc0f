package systest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
)

// javaLimit is how long a test waits for something that may have to start Java on a busy machine.
const javaLimit = 3 * time.Minute

// partsNode is the node of TestPluginsWithOwnParts, which has the classes of testdata/plugin.
type partsNode struct {
	cluster     fleet.Cluster
	broker, dir string
}

// write replaces a file at once, and returns its path.
func (n partsNode) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(n.dir, name)
	if err := errors.Join(os.WriteFile(path+".part", []byte(text), 0o600), os.Rename(path+".part", path)); err != nil {
		t.Fatal(err)
	}
	return path
}

// has waits until a sink's file has a text.
func (n partsNode) has(t *testing.T, name, want string) {
	t.Helper()
	testkit.Eventually(t, javaLimit, "the sink writes "+name, func() error {
		if got, _ := os.ReadFile(filepath.Join(n.dir, name)); string(got) != want {
			return fmt.Errorf("it has %q, want %q", got, want)
		}
		return nil
	})
}

// source returns the config of a built-in source that writes lines to the topic name, with more keys.
func (n partsNode) source(t *testing.T, name, lines string, more map[string]string) map[string]string {
	t.Helper()
	config := map[string]string{
		"connector.class": "FileStreamSource", "file": n.write(t, name, lines), "topic": name, "value.converter": "string",
		"transforms": "add", "transforms.add.type": "Parts$Append", "transforms.add.suffix": "+a",
		"errors.tolerance": "all", "errors.deadletterqueue.topic.name": name + ".dead",
		"errors.deadletterqueue.topic.replication.factor": "1", "errors.deadletterqueue.context.headers.enable": "true",
	}
	maps.Copy(config, more)
	return config
}

// waitForMessages waits until a topic has exactly the messages want, as show writes them.
func waitForMessages(
	ctx context.Context, t *testing.T, broker, topic string, show func(kafka.Fetched) string, want ...string,
) {
	t.Helper()
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	testkit.Eventually(t, javaLimit, "the messages of "+topic, func() error {
		var got []string
		err := kafka.ReadToEnd(ctx, k, a, topic, nil, func(m kafka.Fetched) error {
			got = append(got, show(m))
			return nil
		})
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
}

func showValue(m kafka.Fetched) string { return string(m.Value) }

func showWithHeaders(m kafka.Fetched) string {
	out := string(m.Value)
	for _, h := range m.Headers {
		if out += " " + h.Key; h.Value != nil {
			out += "=" + string(h.Value)
		}
	}
	return out
}

func showWithStage(m kafka.Fetched) string {
	i := slices.IndexFunc(m.Headers, func(h kafka.Header) bool { return h.Key == "__connect.errors.stage" })
	return string(m.Headers[i].Value) + " " + string(m.Value)
}

// chain runs a built-in source and sink with transforms, predicates and converters of both kinds.
func (n partsNode) chain(ctx context.Context, t *testing.T) {
	source := n.source(t, "parts", "one\nbad\ndrop\nquiet\nunwritable\ntwo\n", map[string]string{
		"transforms": "add,mark,again", "transforms.add.predicate": "quiet", "transforms.add.negate": "true",
		"transforms.mark.type": "InsertHeader", "transforms.mark.header": "mark", "transforms.mark.value.literal": "xy",
		"transforms.mark.predicate": "quiet", "transforms.again.type": "example.Parts$Append",
		"transforms.again.suffix": "+b", "transforms.again.predicate": "marked",
		"predicates": "quiet,marked", "predicates.quiet.type": "example.Parts$Quiet",
		"predicates.marked.type": "HasHeaderKey", "predicates.marked.name": "mark",
		"value.converter": "example.Parts$Reversed", "header.converter": "example.Parts$Reversed",
	})
	create(ctx, t, n.cluster, "parts", source)
	waitForMessages(ctx, t, n.broker, "parts", showWithHeaders, "a+eno suffix=a+ none reversed=",
		"b+teiuq mark=yx suffix=b+ none reversed=", "a+owt suffix=a+ none reversed=")
	waitForMessages(ctx, t, n.broker, "parts.dead", showWithStage, `TRANSFORMATION "bad"`, `VALUE_CONVERTER "unwritable"`)

	create(ctx, t, n.cluster, "parts-out", map[string]string{
		"connector.class": "FileStreamSink", "file": filepath.Join(n.dir, "parts-out"), "topics": "parts,parts.dead",
		"value.converter": "Parts$Reversed", "header.converter": "Parts$Reversed", "transforms": "add,wrap,copy",
		"transforms.add.type": "Parts$Append", "transforms.add.suffix": "+c", "transforms.add.topic": "other",
		"transforms.wrap.type": "HoistField$Value", "transforms.wrap.field": "line",
		"transforms.copy.type": "InsertField$Value", "transforms.copy.topic.field": "at",
		"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "parts-out.dead",
		"errors.deadletterqueue.topic.replication.factor": "1", "errors.deadletterqueue.context.headers.enable": "true",
	})
	n.has(t, "parts-out",
		"Struct{line=one+a+c,at=other}\nStruct{line=quiet+b+c,at=other}\nStruct{line=two+a+c,at=other}\n")
	waitForMessages(ctx, t, n.broker, "parts-out.dead", showWithStage,
		`VALUE_CONVERTER "bad"`, `VALUE_CONVERTER "unwritable"`)

	delete(source, "transforms.add.suffix")
	rejectsConfig(ctx, t, n.cluster, `transforms.add.type: Missing required configuration "suffix"`, source)
	source["transforms.add.type"] = "example.Parts$Broken"
	rejectsConfig(ctx, t, n.cluster, "unknown class", source)
}

// failures makes a transform hang, and then end its process. Other tasks continue, and no record is lost or skipped.
func (n partsNode) failures(ctx context.Context, t *testing.T) {
	hang, crash := "hang "+n.write(t, "hanging", ""), "crash "+n.write(t, "crashing", "")
	hanging := n.source(t, "hang", hang+"\nlast\n", map[string]string{
		"task.hang.timeout.ms": "1000", "restart.max.crashes": "1",
	})
	create(ctx, t, n.cluster, "hang", hanging)
	create(ctx, t, n.cluster, "beside", n.source(t, "beside", "works\n", nil))
	waitForMessages(ctx, t, n.broker, "beside", showValue, "works+a")
	testkit.Eventually(t, javaLimit, "the task fails because it hangs", func() error {
		s, err := n.cluster.Status(ctx, "hang")
		if err == nil && (len(s.Tasks) == 0 || !strings.Contains(s.Tasks[0].Trace, "the task hangs")) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	if err := os.Remove(filepath.Join(n.dir, "hanging")); err != nil {
		t.Fatal(err)
	}
	delete(hanging, "task.hang.timeout.ms")
	delete(hanging, "restart.max.crashes")
	create(ctx, t, n.cluster, "hang", hanging)
	waitForMessages(ctx, t, n.broker, "hang", showValue, hang+"+a", "last+a")

	create(ctx, t, n.cluster, "crash", n.source(t, "crash", "first\n"+crash+"\nlast\n", nil))
	waitForMessages(ctx, t, n.broker, "crash", showValue, "first+a", crash+"+a", "last+a")
	if _, err := os.Stat(filepath.Join(n.dir, "crashing")); err == nil {
		t.Error("the transform has not crashed")
	}
}

// expiry changes a secret that expires every second. A running task and a failed one restart with the new value.
func (n partsNode) expiry(ctx context.Context, t *testing.T) {
	secret := func(name, value string) string { return "${vault:expiring:" + n.write(t, name, value) + "}" }
	create(ctx, t, n.cluster, "expiring", map[string]string{
		"connector.class": javaFileSink, "file": secret("out", n.dir+"/before"), "topics": "secret",
		"value.converter": "string",
	})
	n.has(t, "before", "hello\n")
	secret("out", n.dir+"/after")
	testkit.Eventually(t, javaLimit, "the task opens the new file", func() error {
		_, err := os.Stat(n.dir + "/after")
		return err
	})

	create(ctx, t, n.cluster, "failed", map[string]string{
		"connector.class": "FileStreamSink", "file": n.dir + "/mended", "topics": "secret",
		"value.converter": "string", "transforms": "x", "transforms.x.field": "line",
		"transforms.x.type": secret("class", "ExtractField$Value"),
	})
	testkit.Eventually(t, javaLimit, "the task fails because text has no fields", func() error {
		s, err := n.cluster.Status(ctx, "failed")
		if err == nil && (len(s.Tasks) == 0 || s.Tasks[0].State != "FAILED") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	secret("class", "HoistField$Value")
	n.has(t, "mended", "{line=hello}\n")
	for _, name := range []string{"expiring", "failed"} {
		if err := n.cluster.Delete(ctx, name); err != nil {
			t.Fatal(err)
		}
	}
}

// keeper runs a sink that plans more tasks than tasks.max, and that keeps offsets of its own.
func (n partsNode) keeper(ctx context.Context, t *testing.T) {
	create(ctx, t, n.cluster, "keeper", map[string]string{
		"connector.class": "example.Keeper", "topics": "secret", "file": n.dir + "/kept", "value.converter": "string",
		"tasks.max.enforce": "false",
	})
	testkit.Eventually(t, javaLimit, "two tasks run", func() error {
		s, err := n.cluster.Status(ctx, "keeper")
		if err == nil && (len(s.Tasks) != 2 || s.Tasks[0].State != "RUNNING" || s.Tasks[1].State != "RUNNING") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	if err := n.cluster.Stop(ctx, "keeper"); err != nil {
		t.Fatal(err)
	}
	alter := func(offset int) error {
		return n.cluster.AlterOffsets(ctx, "keeper", api.Offsets{Offsets: []api.Offset{{
			Partition: map[string]any{"kafka_topic": "secret", "kafka_partition": 0},
			Offset:    map[string]any{"kafka_offset": offset},
		}}})
	}
	testkit.Eventually(t, javaLimit, "the tasks have stopped", func() error { return alter(1) })
	n.has(t, "kept", "{secret-0=1}")
	if err := alter(13); err == nil || !strings.Contains(err.Error(), "the target has no offset 13") {
		t.Errorf("an offset that the sink refuses: %v", err)
	}
	if got, err := n.cluster.Offsets(ctx, "keeper"); err != nil || strings.Contains(fmt.Sprint(got), "13") {
		t.Errorf("the offsets after the refusal: %v, %v", got, err)
	}
	if _, err := n.cluster.ResetOffsets(ctx, "keeper"); err != nil {
		t.Fatal(err)
	}
	n.has(t, "kept", "{secret-0=null}")
}
