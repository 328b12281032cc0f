package embedded_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

const (
	brokerDir    = "EMBEDDED_TEST_BROKER_DIR"
	compactEvery = "EMBEDDED_TEST_COMPACT_EVERY"
)

// TestMain runs a broker instead of the tests if startProcess has started this program.
func TestMain(m *testing.M) {
	dir := os.Getenv(brokerDir)
	if dir == "" {
		m.Run()
		return
	}
	interval, _ := time.ParseDuration(os.Getenv(compactEvery))
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0", DataDir: dir, CompactEvery: interval})
	if err != nil {
		panic(err)
	}
	fmt.Fprintln(os.Stdout, b.Addr())
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startProcess starts a broker that is killed when ctx ends.
func startProcess(ctx context.Context, t *testing.T, dir string, env ...string) (kafka.Config, *exec.Cmd) {
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env, cmd.Stderr = slices.Concat(os.Environ(), env, []string{brokerDir + "=" + dir}), os.Stderr
	_, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	var addr string
	_, err = fmt.Fscanln(out, &addr)
	check(t, err)
	return kafka.Config{Brokers: []string{addr}}, cmd
}

var (
	topics  = []string{"a", "b", "c", "d", "e", "f"}
	counter = kafka.TopicPartition{Topic: "a"}
)

// Transaction n writes n to each topic, and sets a group's offset to n+1.
func TestTransactionsSurviveKills(t *testing.T) {
	t.Parallel()
	dir, acknowledged := t.TempDir(), int64(0)
	for range 20 {
		ctx, kill := context.WithCancel(t.Context())
		c, process := startProcess(ctx, t, dir)
		n := countTransactions(t, c)
		if n < acknowledged {
			t.Fatalf("the broker has %d transactions, and had acknowledged %d", n, acknowledged)
		}
		p, err := kafka.NewProducer(ctx, c, "writer", kafka.ProducerOptions{Compression: "none"})
		check(t, err)
		check(t, commit(ctx, p, n))
		time.AfterFunc(rand.N(50*time.Millisecond), kill)
		acknowledged = n + 1
		for commit(ctx, p, acknowledged) == nil {
			acknowledged++
		}
		_, _ = process.Wait(), p.Close()
	}
}

func commit(ctx context.Context, p *kafka.Producer, n int64) error {
	var messages []kafka.Message
	for _, topic := range topics {
		messages = append(messages, kafka.Message{Topic: topic, Value: fmt.Append(nil, n)})
	}
	if err := p.Send(ctx, messages); err != nil {
		return err
	}
	p.AddOffsets("group", map[kafka.TopicPartition]int64{counter: n + 1})
	return p.Commit(ctx)
}

// countTransactions requires that all topics and the group's offset show the same transactions, each once.
func countTransactions(t *testing.T, c kafka.Config) int64 {
	admin, err := kafka.NewAdmin(t.Context(), c)
	check(t, err)
	defer admin.Close()
	offsets, err := admin.GroupOffsets(t.Context(), "group")
	check(t, err)
	for _, topic := range topics {
		check(t, admin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Replication: 1}))
		var n int64
		check(t, kafka.ReadToEnd(t.Context(), c, admin, topic, nil, func(m kafka.Fetched) error {
			if string(m.Value) != strconv.FormatInt(n, 10) {
				return fmt.Errorf("topic %s has %s instead of %d", topic, m.Value, n)
			}
			n++
			return nil
		}))
		if n != offsets[counter] {
			t.Fatalf("topic %s has %d transactions, and the group's offset is %d", topic, n, offsets[counter])
		}
	}
	return offsets[counter]
}
