package systest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/plugin"
)

// What a reference resolves to is neither in the headers of dead letters nor in what is kept of a function's output,
// and a function reads nothing of what the node keeps.
func TestTasksHideSecrets(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	refuses := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer refuses.Close()
	const secret = "Hush-of-tasks"
	broker := embeddedBroker(t)
	f, c := nodesWithEnv(t, []string{"TASKS_SECRET=" + secret}, 1, "--brokers", broker)
	kc := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, kc)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.EnsureTopic(ctx, "in", kafka.TopicConfig{Partitions: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(ctx, kc, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Send(ctx, []kafka.Message{{Topic: "in", Value: []byte("a record")}}); err != nil {
		t.Fatal(err)
	}
	if err := p.Commit(ctx); err != nil {
		t.Fatal(err)
	}
	create(ctx, t, c, "refused", map[string]string{
		"connector.class":                   "http",
		"topics":                            "in",
		"value.converter":                   "string",
		"http.api.url":                      refuses.URL + "/${env:TASKS_SECRET}",
		"errors.tolerance":                  "all",
		"errors.deadletterqueue.topic.name": "dead",
		"errors.deadletterqueue.context.headers.enable": "true",
	})
	script := filepath.Join(t.TempDir(), "speaks")
	text := fmt.Sprintf(
		"#!/bin/sh\necho \"login with $PASSWORD fails\"\ncat %s/raft/* >/dev/null && echo reads the log\nexit 3\n",
		filepath.Join(f.Dir, f.Nodes[0].ID),
	)
	if err := os.WriteFile(script, []byte(text), 0o755); err != nil { //nolint:gosec // it is a program
		t.Fatal(err)
	}
	create(ctx, t, c, "speaks", map[string]string{
		"connector.class": "transform", "topics": "in", "transform.output.topic": "out",
		"function.command": script, "function.env.PASSWORD": "${env:TASKS_SECRET}",
	})

	const hidden = "${env:TASKS_SECRET}"
	testkit.Eventually(t, 30*time.Second, "a dead letter says why, without the secret", func() error {
		var headers string
		err := kafka.ReadToEnd(ctx, kc, a, "dead", nil, func(m kafka.Fetched) error {
			headers += fmt.Sprintf("%s", m.Headers)
			return nil
		})
		if strings.Contains(headers, secret) {
			t.Fatalf("the secret is in %s", headers)
		}
		if err != nil || !strings.Contains(headers, hidden) {
			return fmt.Errorf("%w: %s", err, headers)
		}
		return nil
	})
	testkit.Eventually(t, 30*time.Second, "status and log have the function's output", func() error {
		_, status := do(t, f.Nodes[0].REST, "GET", "/connectors/speaks/status", "", "")
		_, logs := do(t, f.Nodes[0].REST, "GET", "/millrace/v1/connectors/speaks/logs", "", "")
		for what, text := range map[string]string{"status": status, "logs": logs, "the node's log": f.Nodes[0].Log(1 << 20)} {
			if strings.Contains(text, secret) {
				t.Fatalf("the secret is in %s: %s", what, text)
			}
			if plugin.Fenced() == nil && strings.Contains(text, "reads the log") {
				t.Fatalf("a function reads the Raft log: %s", text)
			}
			if !strings.Contains(text, "login with "+hidden+" fails") {
				return fmt.Errorf("%s: %s", what, text)
			}
		}
		return nil
	})
}
