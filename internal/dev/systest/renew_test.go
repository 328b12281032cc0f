package systest

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// renewEvery in the environment of a node of ours is how often it renews the offsets of sinks that do not run.
const renewEvery = "MILLRACE_SYSTEST_RENEW"

// Kafka forgets after a week how far a sink has come that is stopped, or has failed, and it would do all again: its offsets are stored again meanwhile, as they are.
func TestIdleSinksKeepTheirPlace(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	_, c := sickNodesWithEnv(t, []string{renewEvery + "=200ms"}, 1, "--brokers", broker)
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	topic := testkit.UniqueName("idle")
	if err := a.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	send := func() {
		t.Helper()
		if err := p.Send(ctx, []kafka.Message{{Topic: topic, Value: []byte("x")}}); err != nil {
			t.Fatal(err)
		}
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
	}
	send()
	stopped, failed := topic+"-stopped", topic+"-failed"
	for _, name := range []string{stopped, failed} {
		create(ctx, t, c, name, map[string]string{"connector.class": "chaos-sink", "topics": topic})
	}
	place := func(name string) error {
		at, err := a.GroupOffsets(ctx, "connect-"+name)
		if err == nil && at[kafka.TopicPartition{Topic: topic}] != 1 {
			err = fmt.Errorf("%s is at %v", name, at)
		}
		return err
	}
	for _, name := range []string{stopped, failed} {
		testkit.Eventually(t, 20*time.Second, "the sink has stored its offset", func() error { return place(name) })
	}
	for _, name := range []string{stopped, failed} {
		if err := c.Stop(ctx, name); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 20*time.Second, name+" has stopped", func() error {
			s, err := c.Status(ctx, name)
			if err == nil && len(s.Tasks) > 0 {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
	}
	for end := time.Now().Add(time.Second); time.Now().Before(end); { // several renewals: none refuses a request
		if err := c.Stop(ctx, stopped); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.PutConfig(ctx, failed, map[string]string{"connector.class": "chaos-sink", "topics": topic, chaosMode: "fail"}); err != nil {
		t.Fatal(err)
	}
	if err := c.Resume(ctx, failed); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the other runs again", func() error {
		s, err := c.Status(ctx, failed)
		if err == nil && (len(s.Tasks) != 1 || s.Tasks[0].State != "RUNNING") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	send() // now, for its task from before may still have been ending, and would have written it
	testkit.Eventually(t, 20*time.Second, "the other has failed", func() error {
		s, err := c.Status(ctx, failed)
		if err == nil && (len(s.Tasks) != 1 || s.Tasks[0].State != "FAILED") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	for _, name := range []string{stopped, failed} {
		before := commits(ctx, t, k, a, name)
		testkit.Eventually(t, 20*time.Second, name+" has its offset renewed", func() error {
			if n := commits(ctx, t, k, a, name) - before; n < 2 {
				return fmt.Errorf("%d times", n)
			}
			return nil
		})
		if err := place(name); err != nil {
			t.Error(err)
		}
	}
}

// commits counts how often a sink's group has stored offsets, by Kafka's own log of that.
func commits(ctx context.Context, t *testing.T, k kafka.Config, a *kafka.Admin, name string) (n int) {
	t.Helper()
	if err := kafka.ReadToEnd(ctx, k, a, "__consumer_offsets", nil, func(m kafka.Fetched) error {
		if bytes.Contains(m.Key, []byte("connect-"+name)) && m.Value != nil {
			n++
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return n
}
