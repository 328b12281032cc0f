package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// I5: a source whose offsets are gone does not begin anew as if it never had any: it says so, and where it was. Either
// way out that it names works.
func TestLostOffsets(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker, file := embeddedBroker(t), filepath.Join(t.TempDir(), "in")
	f, c := nodes(t, 1, "--brokers", broker)
	admin, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	grow := func(line string) {
		t.Helper()
		out, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err == nil {
			_, err = fmt.Fprintln(out, line)
			err = errors.Join(err, out.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	lines := func(want int) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, fmt.Sprintf("%d lines are there", want), func() error {
			n := 0
			err := kafka.ReadToEnd(
				ctx, kafka.Config{Brokers: []string{broker}}, admin, "lines", nil,
				func(kafka.Fetched) error { n++; return nil },
			)
			if err == nil && n != want {
				err = fmt.Errorf("%d", n)
			}
			return err
		})
	}
	lose := func() (trace string) {
		t.Helper()
		stop(ctx, t, c, "in")
		if err := admin.DeleteTopic(ctx, kafka.OffsetsTopic); err != nil {
			t.Fatal(err)
		}
		resume(ctx, t, c, "in")
		testkit.Eventually(t, 20*time.Second, "the task fails", func() error {
			s, err := c.Status(ctx, "in")
			if err != nil || len(s.Tasks) != 1 || s.Tasks[0].State != "FAILED" {
				return fmt.Errorf("%+v, %w", s, err)
			}
			trace = s.Tasks[0].Trace
			return nil
		})
		return trace
	}
	grow("one")
	create(ctx, t, c, "in", map[string]string{"connector.class": "FileStreamSource", "file": file, "topic": "lines"})
	lines(1)

	trace := lose()
	_, place, _ := strings.Cut(trace, "with ")
	place, _, found := strings.Cut(place, " in the file")
	if !found || !strings.Contains(trace, "offsets reset in") {
		t.Fatalf("no way out: %s", trace)
	}
	stop(ctx, t, c, "in")
	alter(t, f.Nodes[0].REST, "in", "PATCH", place)
	resume(ctx, t, c, "in")
	grow("two")
	lines(2)

	lose()
	stop(ctx, t, c, "in")
	alter(t, f.Nodes[0].REST, "in", "DELETE", "")
	resume(ctx, t, c, "in")
	lines(4) // both come again
}
