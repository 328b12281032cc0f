package natsqueue

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// guidePermissions are the subjects that docs/reference/queues.md lets a source's user publish to.
var guidePermissions = []string{
	"$JS.API.STREAM.INFO.S", "$JS.API.STREAM.MSG.GET.S", "$JS.API.CONSUMER.*.S.>",
	"$JS.API.CONSUMER.MSG.NEXT.S.>", "$JS.ACK.S.>",
}

// restrictedSource returns the config of a source whose user has the guide's permissions except
// one. Its stream has one message.
func restrictedSource(t *testing.T, retention jetstream.RetentionPolicy, except string) map[string]any {
	t.Helper()
	allowed := slices.DeleteFunc(slices.Clone(guidePermissions), func(p string) bool { return p == except })
	addr, _, js := start(t, &natsserver.User{Username: "least", Password: "least", Permissions: &natsserver.Permissions{
		Publish:   &natsserver.SubjectPermission{Allow: allowed},
		Subscribe: &natsserver.SubjectPermission{Allow: []string{"_INBOX.>"}},
	}})
	stream := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Retention: retention, AllowDirect: true}
	if _, err := js.CreateStream(t.Context(), stream); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), "s", []byte("x")); err != nil {
		t.Fatal(err)
	}
	return map[string]any{queue.URL: "nats://" + addr, queue.User: "least", queue.Password: "least", Stream: "S"}
}

// readAll opens a source, polls its first batch, and drains it. It returns the number of records.
func readAll(t *testing.T, config map[string]any) (int, error) {
	t.Helper()
	s, err := open(t, config, nil)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithDeadline(t.Context(), testkit.Deadline(time.Minute))
	defer cancel()
	for records := 0; ; s.Drain() {
		b, err := s.Poll(ctx)
		if err != nil || b.Drained {
			return records, err
		}
		records += len(b.Records)
		if err := s.Committed(ctx, b.Offset); err != nil {
			return records, err
		}
	}
}

func TestGuidePermissionsSuffice(t *testing.T) {
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy} {
		if records, err := readAll(t, restrictedSource(t, retention, "")); records != 1 || err != nil {
			t.Errorf("%s: read %d records: %v", retention, records, err)
		}
	}
}

// I5: the server does not answer a forbidden request, which must not look like an idle stream.
func TestMissingPermissionIsNamed(t *testing.T) {
	t.Parallel()
	for except, subject := range map[string]string{
		"$JS.API.STREAM.INFO.S":         "STREAM.INFO.S",
		"$JS.API.STREAM.MSG.GET.S":      "STREAM.MSG.GET.S",
		"$JS.API.CONSUMER.*.S.>":        "CONSUMER.CREATE.S",
		"$JS.API.CONSUMER.MSG.NEXT.S.>": "CONSUMER.MSG.NEXT.S",
		"":                              `Subscription to "s"`,
	} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			config := restrictedSource(t, jetstream.LimitsPolicy, except)
			if except == "" {
				config[Stream], config[Subject], config[queue.Topic] = "", "s", "t"
			}
			_, err := readAll(t, config)
			if err == nil || connectors.IsRetriable(err) || !strings.Contains(err.Error(), subject) {
				t.Errorf("want a final error that names %s, got %v", subject, err)
			}
		})
	}
}

func TestFormerOwnerLeavesTheConsumer(t *testing.T) {
	config := restrictedSource(t, jetstream.WorkQueuePolicy, "")
	former, err := open(t, config, nil)
	if err != nil {
		t.Fatal(err)
	}
	next, err := open(t, config, nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = former.Close()
	if _, err := next.consumer.Info(t.Context()); err != nil {
		t.Errorf("the consumer of the next owner: %v", err)
	}
}
