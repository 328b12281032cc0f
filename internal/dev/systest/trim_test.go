package systest

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

func TestTopicTrim(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	f, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	brokers, err := c.Brokers(ctx)
	noError(t, err)
	k := kafka.Config{Brokers: brokers}
	a, err := kafka.NewAdmin(ctx, k)
	noError(t, err)
	defer a.Close()
	small := kafka.TopicConfig{Partitions: 1, Configs: map[string]string{"segment.bytes": "1048576"}}
	noError(t, a.EnsureTopic(ctx, "bulky", small))
	send := func(n int) {
		p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
		noError(t, err)
		defer p.Close()
		for range n {
			value := make([]byte, 500_000)
			rand.Read(value)
			noError(t, p.Send(ctx, []kafka.Message{{Topic: "bulky", Value: value}}))
			noError(t, p.Commit(ctx))
		}
	}
	trims := func(topic, want string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, want, func() error {
			out, _ := exec.CommandContext(ctx, bin, "--url", c.URL, "topic", "trim", topic).CombinedOutput()
			if !strings.Contains(string(out), want) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	send(12)
	trims("bulky", "no connector reads")
	create(ctx, t, c, "reader", map[string]string{
		"connector.class": "transform", "topics": "bulky", "transform.output.topic": "none", "transform.mapping": "false",
	})
	trims("bulky", "kept 1\n")
	var size int64
	filepath.Walk(f.Dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && strings.Contains(path, "bulky") {
			size += info.Size()
		}
		return nil
	})
	if size == 0 || size > 2<<20 {
		t.Errorf("the topic's files have %d bytes", size)
	}
	noError(t, a.EnsureTopic(ctx, "state", kafka.OffsetsTopicConfig()))
	trims("state", "holds state")

	via(ctx, t, f.Nodes[0], "connector", "stop", "reader")
	crashAndStart(ctx, t, f.Nodes[0])
	send(3)
	trims("bulky", "kept 3\n")
}
