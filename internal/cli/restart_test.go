package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

// The list names failed tasks of connectors that are RUNNING themselves.
func TestFailedTasksAreNamed(t *testing.T) {
	t.Parallel()
	s := &api.ConnectorStatus{Connector: api.ConnectorState{State: "RUNNING"}, Tasks: []api.TaskState{
		{ID: 0, State: "RUNNING"}, {ID: 1, State: "FAILED", Trace: "no such table\nat line 7\n"},
	}}
	if got := tasksOf(s); got != "1/2 running, 1 FAILED" {
		t.Error(got)
	}
}

// The record that a task has failed at is found in its error, and no other.
func TestFailedRecord(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		state, err, want string
	}{
		{
			"FAILED", "record shop.orders-3@41: it is no JSON\nrecord x-0@1: y",
			"shop.orders 3 41 it is no JSON\nrecord x-0@1: y",
		},
		{"FAILED", "record for topic shop.orders: too large", ""},
		{"RUNNING", "record shop.orders-5@7: the failure before", ""},
	} {
		got := ""
		if r, ok := (&api.TaskProgress{State: x.state, Error: x.err}).FailedRecord(); ok {
			got = fmt.Sprint(r.Topic, " ", r.Partition, " ", r.Offset, " ", r.Reason)
		}
		if got != x.want {
			t.Errorf("%s: %q, want %q", x.err, got, x.want)
		}
	}
}

func TestSkipAndRestart(t *testing.T) {
	t.Parallel()
	var asked []string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		asked = append(asked, strings.TrimSpace(fmt.Sprint(r.Method, " ", r.URL.Path, " ", string(b))))
		if strings.HasSuffix(r.URL.Path, "/skip") {
			_ = json.NewEncoder(w).Encode([]api.SkippedRecord{{
				Topic: "shop.orders", Partition: 3, Offset: 41,
				Reason: "it is no JSON",
			}})
		} else {
			_ = json.NewEncoder(w).Encode(api.Restarted{Connectors: []string{"s"}})
		}
	}))
	t.Cleanup(node.Close)
	for _, x := range []struct{ args, asked, said string }{
		{"skip s --task 0", `POST /millrace/v1/connectors/s/skip {"task":0}`, "task 0 skips record shop.orders-3@41, which failed: it is no JSON"},
		{"skip s", `POST /millrace/v1/connectors/s/skip {}`, "task 0 skips"},
		{"restart s --task 0", "POST /connectors/s/tasks/0/restart", "s-0 restarting"},
		{"restart --all-failed", "POST /millrace/v1/restart-failed", "s restarting"},
	} {
		var out strings.Builder
		asked = nil
		code := Main(append([]string{"--url", node.URL, "connector"}, strings.Fields(x.args)...), nil, &out, &out)
		if code != 0 || strings.Join(asked, "\n") != x.asked || !strings.Contains(out.String(), x.said) {
			t.Errorf("%s: %d, asked %q: %s", x.args, code, asked, &out)
		}
	}
}
