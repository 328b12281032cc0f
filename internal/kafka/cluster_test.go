package kafka_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// member is a node of a Millrace cluster, or without an id another program such as Kafka Connect.
type member struct {
	t *testing.T
	kafka.Config
	admin *kafka.Admin
}

func fixedID(id string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return id, nil }
}

func join(t *testing.T, c kafka.Config, id, offsets string) *member {
	t.Helper()
	if id != "" {
		c.Cluster = &kafka.Cluster{ID: fixedID(id), OffsetsTopic: offsets}
	}
	a, err := kafka.NewAdmin(t.Context(), c)
	succeed(t, err)
	t.Cleanup(func() { _ = a.Close() })
	return &member{t, c, a}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *member) producer(id string) *kafka.Producer {
	m.t.Helper()
	p, err := kafka.NewProducer(m.t.Context(), m.Config, id, kafka.ProducerOptions{})
	succeed(m.t, err)
	m.t.Cleanup(func() { _ = p.Close() })
	return p
}

// commit runs a transaction with a new producer, and waits for its markers as a restarted task does.
func (m *member) commit(fill func(*kafka.Producer) error) {
	m.t.Helper()
	id := testkit.UniqueName("txn")
	p := m.producer(id)
	succeed(m.t, errors.Join(fill(p), p.Commit(m.t.Context())))
	m.producer(id)
}

func (m *member) write(msgs ...kafka.Message) {
	m.t.Helper()
	m.commit(func(p *kafka.Producer) error { return p.Send(m.t.Context(), msgs) })
}

func smallOffsetsTopic() kafka.TopicConfig {
	c := kafka.OffsetsTopicConfig()
	c.Partitions = 3
	return c
}

func TestOffsetsOfAnotherCluster(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		ctx, offsets := t.Context(), testkit.UniqueName("offsets")
		connect, prod, stage := join(t, c, "", ""), join(t, c, "prod", offsets), join(t, c, "stage", offsets)
		for _, m := range []*member{connect, prod, stage} {
			succeed(t, m.admin.EnsureTopic(ctx, offsets, smallOffsetsTopic()))
		}
		const connector = `or"ders` // JSON escapes the name
		used, unused := map[string]any{"server": "prod"}, map[string]any{"server": "stage"}
		key, err := kafka.OffsetKey(connector, used)
		succeed(t, err)
		offset := kafka.Message{Topic: offsets, Partition: -1, Key: key, Value: []byte(`{"at":1}`)}
		check := func(m *member, want error) {
			t.Helper()
			_, same := kafka.ReadOffset(ctx, m.Config, offsets, connector, used)
			_, other := kafka.ReadOffset(ctx, m.Config, offsets, connector, unused)
			_, all := kafka.ReadOffsets(ctx, m.Config, offsets, connector)
			if !errors.Is(same, want) || !errors.Is(other, want) || !errors.Is(all, want) {
				t.Fatalf("got %v; %v; %v; want %v", same, other, all, want)
			}
		}

		connect.write(offset)
		check(stage, nil)
		prod.write(offset)
		check(prod, nil)
		check(connect, nil)
		check(stage, kafka.ErrForeign)
		_, err = kafka.ReadOffset(ctx, stage.Config, offsets, "or", used)
		succeed(t, err)

		successor := join(t, c, "successor", offsets)
		successor.Cluster.Replaces = []string{"prod"}
		check(successor, nil)
		lagging := join(t, c, "before the restore", offsets)
		lagging.Cluster.LeaderID = fixedID("prod")
		check(lagging, kafka.ErrUnavailable)

		for owner, want := range map[string]error{connector: kafka.ErrForeign, "dead letters of t": nil} {
			note, err := kafka.NoteMessage(offsets, 3, owner, "n", []byte(`{}`))
			succeed(t, err)
			prod.write(note)
			if _, err := kafka.ReadNotes(ctx, stage.Config, stage.admin, offsets, owner); !errors.Is(err, want) {
				t.Errorf("notes of %s: got %v, want %v", owner, err, want)
			}
		}

		offset.Value = nil // a reset frees the name
		prod.write(offset)
		check(stage, nil)
	})
}

func TestGroupOfAnotherCluster(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		ctx := t.Context()
		name, _ := topic(t, c, 1)
		tp := kafka.TopicPartition{Topic: name}
		connect, prod, stage := join(t, c, "", ""), join(t, c, "prod", ""), join(t, c, "stage", "")
		sink, function := testkit.UniqueName("sink"), testkit.UniqueName("function")

		succeed(t, connect.admin.CommitGroupOffsets(ctx, sink, map[kafka.TopicPartition]int64{tp: 1}))
		_, err := stage.admin.GroupOffsets(ctx, sink)
		succeed(t, err)

		want := map[string]kafka.Committed{sink: {Offset: 2, Note: "a;b"}, function: {Offset: 2}}
		succeed(t, prod.admin.CommitGroup(ctx, sink, map[kafka.TopicPartition]kafka.Committed{tp: want[sink]}))
		prod.commit(func(p *kafka.Producer) error {
			p.AddOffsets(function, map[kafka.TopicPartition]int64{tp: 2})
			return nil
		})
		for group, want := range want {
			_, read := stage.admin.GroupOffsets(ctx, group)
			for i, err := range []error{
				read, stage.admin.CommitGroupOffsets(ctx, group, map[kafka.TopicPartition]int64{tp: 0}),
				stage.admin.DeleteGroupOffset(ctx, group, tp), stage.admin.DeleteGroup(ctx, group),
			} {
				if !errors.Is(err, kafka.ErrForeign) || kafka.Retriable(err) {
					t.Errorf("call %d on %s: %v", i, group, err)
				}
			}
			for _, m := range []*member{prod, connect} {
				if got, err := m.admin.GroupCommitted(ctx, group); err != nil || got[tp] != want {
					t.Errorf("%s has %v (%v), want %v", group, got, err, want)
				}
			}
			succeed(t, prod.admin.DeleteGroup(ctx, group))
			// A missing group is no error.
			succeed(t, prod.admin.DeleteGroup(ctx, group))
			succeed(t, prod.admin.DeleteGroupOffset(ctx, group, tp))
		}
	})
}

func TestOffsetsMustNotExpire(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		a := join(t, c, "", "").admin
		for _, x := range []struct {
			policy, retention string
			refused           bool
		}{
			{"delete", "3600000", true},
			{"compact,delete", "3600000", true},
			{"delete", "-1", false},
			{"compact", "1", false},
		} {
			name := testkit.UniqueName("offsets")
			settings := map[string]string{"cleanup.policy": x.policy, "retention.ms": x.retention}
			succeed(t, a.EnsureTopic(t.Context(), name, kafka.TopicConfig{Partitions: 1, Configs: settings}))
			err := a.EnsureTopic(t.Context(), name, kafka.OffsetsTopicConfig())
			named := errors.Is(err, kafka.ErrRefused) && strings.Contains(err.Error(), "cleanup.policy=compact,")
			if named != x.refused || !named && err != nil {
				t.Errorf("%v: %v", settings, err)
			}
		}
	})
}
