package systest

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"net/http"
	neturl "net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

var recordRestarts = flag.Bool("restarts", false, "write what TestConnectRestarts expects anew, from the real Kafka Connect")

// TestConnectRestarts restarts a connector with two tasks in every state that it can be in, with every combination of KIP-745's flags and task by
// task, in Kafka Connect and in Millrace, and compares the answers, which units really restarted, and what the status is then. What Connect
// did is stored; where it can be had it is asked again.
//
// Units fail because a key of their config refers to a file: they are started again while it holds no legal value.
func TestConnectRestarts(t *testing.T) {
	t.Parallel()
	id := testkit.UniqueName("restart")
	db := testkit.MySQL(t)
	path := filepath.Join("testdata", "connect-rest", "restarts.json")
	var got, want []answered
	t.Run("both", func(t *testing.T) { // at a time: they wait more than they work
		t.Run("millrace", func(t *testing.T) {
			t.Parallel()
			got = ourRestarts(t, id, db).run(t)
		})
		t.Run("kafka connect", func(t *testing.T) {
			t.Parallel()
			if theirs := theirRestarts(t, id, db); theirs != nil {
				want = theirs.run(t)
			}
		})
	})
	switch {
	case t.Failed():
		return
	case want != nil:
		if *recordRestarts {
			writeRecording(t, path, want)
		}
	case *recordRestarts:
		t.Fatal("-restarts needs Java")
	default:
		b, err := os.ReadFile(path)
		if err == nil {
			err = decode(b, &want)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(want) != len(got) {
		t.Fatalf("the recording has %d restarts, the matrix %d: record it anew with -restarts", len(want), len(got))
	}
	used := map[int]bool{}
	for i := range want {
		compareAnswers(t, request{}, want[i], got[i], restartDifferences, used)
	}
	unused(t, restartDifferences, used)
}

// restartDifferences are the places where Millrace does otherwise than Kafka Connect, on purpose.
var restartDifferences = []restDifference{
	{what: `\.body\.answer\.(connector|tasks/\d)\.version$`, want: `<nil>$`, got: `<version>$`, why: "a class has a version even if its task has failed"},
	{request: `(a task fails|all fail) again: `, what: `\.body\.answer\.message$`, want: `Failed to start (connector: \{c\}|task: \{c\}-\d)$`, got: `Failed to start (connector: \{c\}|task: \{c\}-\d): Invalid value \$\{file:`, why: "the message has the cause"},
	{request: `is stopped: POST /connectors/\{c\}/tasks/[01]/restart`, what: `\.(status|body\.answer\.(error_code|message))$`, want: `409|Cannot complete request momentarily due to no known leader URL`, got: `404|Unknown task: \{c\}-`, why: "a stopped connector has no tasks; Connect searches for their worker without end"},
}

// unitStates are those of a connector and of its tasks.
type unitStates struct {
	Connector string   `json:"connector"`
	Tasks     []string `json:"tasks"`
}

// restartStates are the states to restart from, and how a connector comes there of which everything runs.
var restartStates = []struct {
	name  string
	steps []string
	in    unitStates
	// broken: what is restarted fails again.
	broken bool
}{
	{"runs", nil, unitStates{"RUNNING", []string{"RUNNING", "RUNNING"}}, false},
	{"a task has failed", []string{"break", "POST /tasks/1/restart", "mend"}, unitStates{"RUNNING", []string{"RUNNING", "FAILED"}}, false},
	{"the tasks have failed", []string{"break", "POST /tasks/0/restart", "POST /tasks/1/restart", "mend"}, unitStates{"RUNNING", []string{"FAILED", "FAILED"}}, false},
	{"the connector has failed", []string{"break", "POST /restart", "mend"}, unitStates{"FAILED", []string{"RUNNING", "RUNNING"}}, false},
	{"the connector and a task have failed", []string{"break", "POST /restart", "POST /tasks/0/restart", "mend"}, unitStates{"FAILED", []string{"FAILED", "RUNNING"}}, false},
	{"all have failed", []string{"break", "POST /restart", "POST /tasks/0/restart", "POST /tasks/1/restart", "mend"}, unitStates{"FAILED", []string{"FAILED", "FAILED"}}, false},
	{"a task fails again", []string{"break", "POST /tasks/1/restart"}, unitStates{"RUNNING", []string{"RUNNING", "FAILED"}}, true},
	{"all fail again", []string{"break", "POST /restart?includeTasks=true"}, unitStates{"FAILED", []string{"FAILED", "FAILED"}}, true},
	{"is paused", []string{"PUT /pause"}, unitStates{"PAUSED", []string{"PAUSED", "PAUSED"}}, false},
	{"is stopped", []string{"PUT /stop"}, unitStates{"STOPPED", []string{}}, false},
}

var restartRequests = []string{
	"/restart", "/restart?includeTasks=false&onlyFailed=true", "/restart?includeTasks=true&onlyFailed=false", "/restart?includeTasks=true&onlyFailed=true",
	"/tasks/0/restart", "/tasks/1/restart", "/tasks/2/restart",
}

// restarts are the units that a request restarts by KIP-745, and what the states are afterwards.
func restarts(r string, in unitStates, broken bool) ([]string, unitStates) {
	units, then := []string{}, unitStates{in.Connector, slices.Clone(in.Tasks)}
	up := map[string]string{"PAUSED": "PAUSED", "STOPPED": "STOPPED"}[in.Connector]
	switch {
	case broken:
		up = "FAILED"
	case up == "":
		up = "RUNNING"
	}
	one, all, failed := strings.HasPrefix(r, "/tasks/"), strings.Contains(r, "includeTasks=true"), strings.Contains(r, "onlyFailed=true")
	if !one && (!failed || in.Connector == "FAILED") {
		units, then.Connector = append(units, "connector"), up
	}
	for i, state := range in.Tasks {
		if one && r == fmt.Sprintf("/tasks/%d/restart", i) || all && (!failed || state == "FAILED") {
			units, then.Tasks[i] = append(units, fmt.Sprint("task ", i)), up
		}
	}
	return units, then
}

// restarter is one of the two systems, with a connector that can be made to fail.
type restarter struct {
	*peer
	file string
	// tries is how often the steps to a state are taken: Kafka Connect starts everything anew when its workers have to agree again, as they do on a busy
	// machine, and that may be in the middle of them.
	tries int
	// starts tells of each unit how often it has been started, or anything that grows with that.
	starts func(ctx context.Context) (map[string]uint64, error)
}

const restartSink = `{{sink},"topics":"{t}","tasks.max":"2","errors.log.enable":"${file:{ref}:log}"}`

func (r *restarter) run(t *testing.T) []answered {
	t.Helper()
	r.lever(t, "mend")
	r.ask(t, "PUT /config", restartSink)
	var out []answered
	for _, s := range restartStates {
		for _, path := range restartRequests {
			for try := 1; !r.is(t, s.in); try++ {
				r.bring(t, s.steps)
				if try == r.tries || r.comes(t, s.in) {
					r.until(t, s.name, s.in.equal)
				}
			}
			out = append(out, r.restart(t, s.name, path, s.in, s.broken))
		}
	}
	return out
}

// bring mends everything, and takes the steps from there.
func (r *restarter) bring(t *testing.T, steps []string) {
	t.Helper()
	r.lever(t, "mend")
	if runs := restartStates[0].in; !r.is(t, runs) {
		r.ask(t, "PUT /resume", "")
		r.until(t, "is resumed", func(got unitStates) bool {
			return got.Connector != "STOPPED" && got.Connector != "PAUSED" && len(got.Tasks) == 2
		})
		r.ask(t, "POST /restart?includeTasks=true&onlyFailed=true", "")
		r.until(t, "runs", runs.equal)
	}
	for _, step := range steps {
		if step == "break" || step == "mend" {
			r.lever(t, step)
		} else {
			r.ask(t, step, "")
		}
	}
}

// restart does one restart and waits for what must come of it; what comes is in the answer.
func (r *restarter) restart(t *testing.T, name, path string, in unitStates, broken bool) answered {
	t.Helper()
	before := r.started(t)
	for { // what came before is still told, Connect's stop for one
		time.Sleep(100 * time.Millisecond)
		calm := r.started(t)
		if maps.Equal(before, calm) {
			break
		}
		before = calm
	}
	ask := request{method: http.MethodPost, path: "/connectors/{c}" + path}
	var a answered
	if len(in.Tasks) > 0 || !strings.HasPrefix(path, "/tasks/") {
		a = r.do(t, ask)
	} else { // Connect's 409 is for good here
		status, header, body := r.once(t, ask)
		a = r.level(t, ask, status, header, body)
	}
	a.Request = name + ": " + a.Request
	units, then := restarts(path, in, broken)
	did := func() []string {
		list := []string{}
		for unit, n := range r.started(t) {
			if n > before[unit] {
				list = append(list, unit)
			}
		}
		slices.Sort(list)
		return list
	}
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if slices.Equal(did(), units) && r.is(t, then) {
			break
		}
	}
	time.Sleep(100 * time.Millisecond) // what must not restart would by now
	a.Body = map[string]any{"answer": a.Body, "restarted": did(), "then": r.states(t)}
	return a
}

func (r *restarter) started(t *testing.T) map[string]uint64 {
	t.Helper()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	n, err := r.starts(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// lever makes units fail that start from now on, or start again.
func (r *restarter) lever(t *testing.T, how string) {
	t.Helper()
	value := map[string]string{"break": "log=perhaps\n", "mend": "log=false\n"}[how]
	if err := os.WriteFile(r.file, []byte(value), 0o600); err != nil {
		t.Fatal(err)
	}
}

// ask sends a request about the connector, again while Connect's workers agree on who does what.
func (r *restarter) ask(t *testing.T, step, body string) {
	t.Helper()
	method, path, _ := strings.Cut(step, " ")
	for deadline := testkit.Deadline(40 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		status, _, answer := r.once(t, request{method: method, path: "/connectors/{c}" + path, body: body})
		switch {
		case status != http.StatusConflict && status != http.StatusNotFound:
			return
		case time.Now().After(deadline):
			t.Fatalf("%s: %s: %d %s", r.url, step, status, answer)
		}
	}
}

func (r *restarter) states(t *testing.T) unitStates {
	t.Helper()
	s, err := api.NewClient(r.url).Status(t.Context(), r.fill("{c}"))
	if err != nil {
		return unitStates{} // not there yet
	}
	out := unitStates{Connector: s.Connector.State, Tasks: []string{}}
	for _, task := range s.Tasks {
		out.Tasks = append(out.Tasks, task.State)
	}
	return out
}

func (u unitStates) equal(v unitStates) bool {
	return u.Connector == v.Connector && slices.Equal(u.Tasks, v.Tasks)
}

func (r *restarter) is(t *testing.T, want unitStates) bool { return r.states(t).equal(want) }

// comes reports whether a state is there in good time.
func (r *restarter) comes(t *testing.T, want unitStates) bool {
	t.Helper()
	for deadline := time.Now().Add(15 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if r.is(t, want) {
			return true
		}
	}
	return false
}

func (r *restarter) until(t *testing.T, what string, done func(unitStates) bool) {
	t.Helper()
	testkit.Eventually(t, 40*time.Second, "the connector "+what, func() error {
		if got := r.states(t); !done(got) {
			return fmt.Errorf("%s: %+v", r.url, got)
		}
		return nil
	})
}

func ourRestarts(t *testing.T, id string, db testkit.Server) *restarter {
	r := &restarter{peer: millracePeer(t, id, db), file: filepath.Join(t.TempDir(), "ref.properties"), tries: 1}
	r.texts["{ref}"] = r.file
	c := api.NewClient(r.url)
	r.starts = func(ctx context.Context) (map[string]uint64, error) { // its epoch grows
		out := map[string]uint64{}
		events, err := c.Events(ctx, r.fill("{c}"))
		if err != nil {
			return nil, err
		}
		for _, e := range events.Events {
			out[unitName(e.Task)] = max(out[unitName(e.Task)], e.Epoch)
		}
		return out, nil
	}
	return r
}

func unitName(task *int32) string {
	if task == nil {
		return "connector"
	}
	return fmt.Sprint("task ", *task)
}

// theirRestarts counts what Kafka Connect writes into its status topic: a unit that is not restarted is not in it again.
func theirRestarts(t *testing.T, id string, db testkit.Server) *restarter {
	p := connectPeer(t, id, db)
	if p == nil {
		return nil
	}
	r := &restarter{peer: p, file: filepath.Join(t.TempDir(), "ref.properties"), tries: 3}
	r.texts["{ref}"] = r.file
	u, err := neturl.Parse(p.url)
	if err != nil {
		t.Fatal(err)
	}
	topic := kafka.TopicPartition{Topic: "connect-" + u.Port() + "-status"}
	k := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	a, err := kafka.NewAdmin(t.Context(), k)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	end := func(ctx context.Context) (map[kafka.TopicPartition]int64, error) {
		return a.CommittedEnds(ctx, topic.Topic)
	}
	from, err := end(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	count := map[string]uint64{}
	connector := r.fill("{c}")
	r.starts = func(ctx context.Context) (map[string]uint64, error) {
		to, err := end(ctx)
		if err != nil {
			return nil, err
		}
		err = kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, to, func(m kafka.Fetched) error {
			if string(m.Key) == "status-connector-"+connector {
				count["connector"]++
			} else if n, ok := strings.CutPrefix(string(m.Key), "status-task-"+connector+"-"); ok {
				count["task "+n]++
			}
			return nil
		})
		from = to
		return maps.Clone(count), err
	}
	return r
}
