package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// connector skip keeps a dead letter only with --dead-letter, and the task continues either way.
func TestSkipWithDeadLetter(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 3*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	data := t.TempDir()
	lines := `{"n":1}` + "\n" + `{"n":2}` + "\n" + `{"n":3}` + "\n"
	if err := os.WriteFile(filepath.Join(data, "a.jsonl"), []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	create(ctx, t, c, "in", map[string]string{
		"connector.class": "file-source", "file.path": data, "topic": "in", "topic.creation.default.partitions": "1",
	})
	if _, err := c.Create(ctx, "picky", map[string]string{
		"connector.class": "transform", "topics": "in", "transform.output.topic": "out",
		"transform.mapping": `value.n < 3.0 ? fail("too small") : keep`,
	}); err != nil {
		t.Fatal(err)
	}
	for offset, flags := range [][]string{{"--dead-letter"}, nil} {
		record := fmt.Sprintf("record in-0@%d", offset)
		testkit.Eventually(t, time.Minute, "the task fails at "+record, func() error {
			p, err := c.Progress(ctx, "picky")
			if err == nil && !slices.ContainsFunc(p.Tasks, func(task api.TaskProgress) bool {
				return task.State == "FAILED" && strings.HasPrefix(task.Error, record)
			}) {
				err = fmt.Errorf("%+v", p)
			}
			return err
		})
		said := millrace(ctx, t, c, append([]string{"connector", "skip", "picky"}, flags...)...)
		if !strings.Contains(said, "skips "+record) {
			t.Errorf("skip %v says: %s", flags, said)
		}
	}
	for topic, want := range map[string]string{"out": `{"n":3}`, "picky.dead-letters": `{"n":1}`} {
		testkit.Eventually(t, time.Minute, topic+" has only "+want, func() error {
			page, err := c.Records(ctx, topic, api.RecordsQuery{})
			if err == nil && (len(page.Records) != 1 || page.Records[0].Raw.Text != want) {
				err = fmt.Errorf("%+v", page.Records)
			}
			return err
		})
	}
	if said := millrace(ctx, t, c, "dlq", "show", "picky"); !strings.Contains(said, "too small") {
		t.Errorf("the dead letter lacks its reason: %s", said)
	}
}
