package pipeline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

var errLeaderLost = errors.New("this node is no longer the leader")

// memoryCluster stores one pipeline as JSON, and can lose its leader at any write.
type memoryCluster struct {
	stored.Cluster
	t      *testing.T
	stored []byte
	states stored.States
	// writesLeft is negative for no limit. With losesAnswer, the last write succeeds unnoticed.
	writesLeft  int
	losesAnswer bool
	stopErr     error
	version     string

	deletedTopics, placed, history []string
}

// maskedFile has passwords that do not resolve, so no call reaches a server.
func maskedFile(mask, target string) string {
	return fmt.Sprintf(`{pipeline: p, sources: [{name: db, url: 'postgres://u:${env:UNSET_IN_TESTS}@db/shop'}],
		steps: [{mapping: 'row.change("email", "%s")', tables: [t]}, {function: f}],
		targets: [{name: %s, url: 'postgres://${env:UNSET_IN_TESTS}:hunter2@dw/copy'}]}`, mask, target)
}

// mirrorFile has no function, so an interrupted edit needs no running tasks to deliver changes.
func mirrorFile(target string) string {
	return strings.Replace(maskedFile("old", target), "function: f", "mapping: keep, own_connector: true", 1)
}

func newMemoryCluster(t *testing.T, state commandv1.TargetState) *memoryCluster {
	return newMemoryClusterOf(t, maskedFile("old", "dw"), state)
}

func newMemoryClusterOf(t *testing.T, file string, state commandv1.TargetState) *memoryCluster {
	c, p := &memoryCluster{t: t, writesLeft: -1, states: stored.States{}}, fixture.Healing(t, file)
	for i := range p.Members {
		p.Members[i].State = state
	}
	c.put(p)
	return c
}

func (c *memoryCluster) put(p *stored.Pipeline) {
	c.stored, _ = json.Marshal(p)
	c.states = p.States()
}

func (c *memoryCluster) pipeline() *stored.Pipeline { return c.Load("p")[0] }

func (c *memoryCluster) write(effect func()) error {
	if c.writesLeft == 0 {
		return errLeaderLost
	}
	effect()
	c.writesLeft--
	if c.writesLeft == 0 && c.losesAnswer {
		return errLeaderLost
	}
	return nil
}

func (c *memoryCluster) Load(string) []*stored.Pipeline {
	p := &stored.Pipeline{}
	if json.Unmarshal(c.stored, p) != nil {
		return nil
	}
	for i, m := range p.Members {
		p.Members[i].State = c.states[m.Name]
	}
	return []*stored.Pipeline{p}
}

func (c *memoryCluster) Store(_ context.Context, p *stored.Pipeline, detail string) error {
	return c.write(func() {
		old, next := c.pipeline(), *p
		if old.Index != p.Index || !rollout.IsStopped(old) && old.Fingerprint(nil).Digest != p.Fingerprint(nil).Digest {
			c.t.Errorf("%q replaces a later or running pipeline", detail)
		}
		next.Index++
		c.put(&next)
		for _, m := range old.Members {
			c.states[m.Name] = m.State
		}
		c.history = append(c.history, detail)
	})
}

func (c *memoryCluster) SetState(_ context.Context, _ string, state commandv1.TargetState) error {
	return c.write(func() {
		for name := range c.states {
			c.states[name] = state
		}
		c.history = append(c.history, state.String())
	})
}

func (c *memoryCluster) SetConnectorState(_ context.Context, name string, state commandv1.TargetState) error {
	return c.write(func() { c.states[name] = state })
}

func (c *memoryCluster) Stop(ctx context.Context, name string) error {
	return c.SetConnectorState(ctx, name, stored.Stopped)
}

func (c *memoryCluster) Delete(context.Context, string) error {
	return c.write(func() { c.stored = nil })
}

func (c *memoryCluster) DeleteTopic(_ context.Context, topic string) error {
	return c.write(func() { c.deletedTopics = append(c.deletedTopics, topic) })
}

func (c *memoryCluster) StartAtEnd(_ context.Context, connector, _ string) error {
	return c.write(func() { c.placed = append(c.placed, connector) })
}

func (*memoryCluster) SinkNotes(context.Context, string) (map[string]json.RawMessage, error) {
	return nil, nil
}

func (c *memoryCluster) AwaitStop(context.Context, string) error { return c.stopErr }

func (c *memoryCluster) FunctionVersion(string) string { return c.version }

func (*memoryCluster) FunctionScale(string) definition.Settings { return nil }

func (*memoryCluster) Report(string) stored.Report { return stored.Report{} }

func (*memoryCluster) Readers(string) []string { return nil }

func (*memoryCluster) ConnectorConfigs() []map[string]string { return nil }

func (*memoryCluster) ExpireTopic(context.Context, string) error { return nil }

func (*memoryCluster) Backlog(context.Context, *stored.Pipeline) (backlog.State, error) {
	return backlog.State{}, nil
}

func (*memoryCluster) TopicPrefix() string { return "millrace." }

func (*memoryCluster) StateTopic(connector string) string { return connector + ".state" }

// apply is Put without the plan, which needs servers.
func (c *memoryCluster) apply(file string) error {
	s := NewService(c)
	change, err := revision.NewReviser(c).Prepare(c.t.Context(), fixture.Parse(c.t, file))
	if err == nil {
		_, err = s.Rollout.CarryOut(c.t.Context(), change)
	}
	return err
}

// interrupt leaves a change of the mask in the stage stop, with stopped connectors.
func (c *memoryCluster) interrupt() {
	c.writesLeft = 2
	if err := c.apply(maskedFile("new", "dw")); err == nil || !rollout.IsStopped(c.pipeline()) {
		c.t.Fatalf("the change has ended with %v", err)
	}
	c.writesLeft = -1
}

// outcome describes the cluster without random IDs.
func (c *memoryCluster) outcome() string {
	text := fmt.Sprintln("deleted:", slices.Compact(slices.Sorted(slices.Values(c.deletedTopics))))
	for _, p := range c.Load("p") {
		text += fmt.Sprintln(p.Spec.Steps[0].Mapping, "changing:", p.Changing())
		for _, m := range p.Members {
			text += fmt.Sprintln(m.Part, m.State, "kept:", strings.HasSuffix(m.Name, ".id"),
				"placed:", slices.Contains(c.placed, m.Name), "requests:", len(expansion.LayoutOf(p, "").Requests[m.Part]))
		}
	}
	return text
}

func (c *memoryCluster) require(parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if !strings.Contains(c.outcome(), part) {
			c.t.Fatalf("%q is missing in:\n%s", part, c.outcome())
		}
	}
}

func TestNewLeaderFinishesChanges(t *testing.T) {
	t.Parallel()
	changes := map[string]func(c *memoryCluster) error{
		"mask":   func(c *memoryCluster) error { return c.apply(maskedFile("new", "dw")) },
		"target": func(c *memoryCluster) error { return c.apply(mirrorFile("other")) },
		"all connectors": func(c *memoryCluster) error {
			return c.apply(strings.Replace(mirrorFile("dw"), "name: db", "name: other", 1))
		},
		"stranded": func(c *memoryCluster) error {
			return NewService(c).Rollout.ReplacePart(t.Context(), c.pipeline(), "dw")
		},
		"delete": func(c *memoryCluster) error {
			// Without its slot, the source would first have to read its log.
			_, err := NewService(c).Rollout.Delete(t.Context(), "p", rollout.Removal{KeepsSlots: true})
			return err
		},
	}
	for name, change := range changes {
		for _, was := range [][2]commandv1.TargetState{
			{stored.Running, stored.Running}, {stored.Paused, stored.Paused}, {stored.Running, stored.Paused},
		} {
			t.Run(fmt.Sprint(name, was), func(t *testing.T) {
				checkCrashes(t, change, func() *memoryCluster {
					file := mirrorFile("dw")
					if name == "mask" || name == "delete" || name == "stranded" {
						file = maskedFile("old", "dw")
					}
					c := newMemoryClusterOf(t, file, was[0])
					c.states["p.dw.id"] = was[1]
					return c
				})
			})
		}
	}
}

// checkCrashes loses the leader at each write of a change, and then also the next leaders.
func checkCrashes(t *testing.T, change func(*memoryCluster) error, start func() *memoryCluster) {
	calm := start()
	if err := change(calm); err != nil {
		t.Fatal(err)
	}
	for name, state := range start().states {
		if now, kept := calm.states[name]; kept && calm.stored != nil && now != state {
			t.Errorf("%s was %v, and is %v", name, state, now)
		}
	}
	writes := -1 - calm.writesLeft
	for crash := range 2 * writes {
		c := start()
		c.writesLeft, c.losesAnswer = 1+crash/2, crash%2 == 1
		_ = change(c)
		for limit := range writes + 1 {
			c.writesLeft = limit
			_ = NewService(c).Rollout.FinishChange(t.Context(), "p")
		}
		if got, want := c.outcome(), calm.outcome(); got != want {
			t.Errorf("after a crash at write %d:\n%swithout:\n%s", 1+crash/2, got, want)
		}
	}
}

func TestFailedChangeIsUndone(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t, stored.Running)
	c.states["p.dw.id"], c.stopErr = stored.Paused, errors.New("a task hangs")
	before := c.outcome()
	if err := c.apply(maskedFile("new", "dw")); !errors.Is(err, c.stopErr) {
		t.Errorf("got %v", err)
	}
	c.require(before)
}

func TestPauseDuringInterruptedChange(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t, stored.Running)
	c.interrupt()
	if err := NewService(c).Rollout.Pause(t.Context(), "p"); err != nil ||
		slices.Contains(c.history, stored.Running.String()) {
		t.Errorf("%v, after %q", err, c.history)
	}
	c.require(`"new") changing: false`, "db TARGET_STATE_PAUSED")
}

func TestFinishChangeWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, hangs := newMemoryCluster(t, stored.Running), errors.New("a task hangs")
		c.interrupt()
		s := NewService(c)
		finish := func(want error, outcome string) {
			t.Helper()
			if err := s.Rollout.FinishChange(t.Context(), "p"); !strings.HasSuffix(fmt.Sprint(err), fmt.Sprint(want)) {
				t.Fatalf("got %v, want %v", err, want)
			}
			c.require(outcome)
		}
		unlock, _ := s.Rollout.Lock(t.Context(), "p")
		finish(nil, "changing: true")
		unlock()
		c.stopErr = hangs
		finish(hangs, "changing: true")
		c.stopErr = nil
		finish(hangs, "changing: true")
		time.Sleep(rollout.FinishRetry.Max)
		finish(nil, `"new") changing: false`)
	})
}

func TestIntentShowsNoSecrets(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t, stored.Running)
	c.interrupt()
	shown, _ := json.Marshal([]any{NewService(c).Monitor.List(), c.history, c.pipeline().Fingerprint(nil)})
	if !strings.Contains(string(c.stored), "hunter2") || strings.Contains(string(shown), "hunter2") {
		t.Errorf("stored: %s\nshown: %s", c.stored, shown)
	}
}

func TestOnlyUsersRemoveManyRows(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t, stored.Running)
	err := errors.Join(NewService(c).Rollout.ReplacePart(t.Context(), c.pipeline(), "dw"),
		c.apply(maskedFile("new", "dw")))
	list := c.requests()
	if err != nil || len(list) != 2 || list[0].Removal != connectors.RemoveFew || list[1].Removal != connectors.RemoveAll {
		t.Errorf("%+v, %v", list, err)
	}
}

func (c *memoryCluster) requests() []connectors.ReloadRequest {
	return expansion.LayoutOf(c.pipeline(), "").Requests[c.pipeline().With(api.RoleSource)[0].Part]
}

// reportingCluster has running tasks. Its sink confirms every sync token, unless it lags.
type reportingCluster struct {
	*memoryCluster
	signals []string
	token   int64
	lags    bool
	// backlogErr is the error of Backlog.
	backlogErr error
}

func (c *reportingCluster) Backlog(context.Context, *stored.Pipeline) (backlog.State, error) {
	return backlog.State{}, c.backlogErr
}

func (c *reportingCluster) Signal(_ context.Context, _ string, signal api.Signal) error {
	c.signals = append(c.signals, signal.Type)
	if c.lags {
		return nil
	}
	_, _ = fmt.Sscanf(string(signal.Data), `{"token":%d}`, &c.token) // other signals have none
	return nil
}

func (c *reportingCluster) Report(string) stored.Report {
	return stored.Report{Current: true, Tasks: []api.TaskProgress{{
		State: "RUNNING", Markers: map[string]api.Marker{"p.in.id": {Passed: c.token, Checked: c.token}},
		Tables: []api.TableProgress{{Source: "p.in.id", Table: "public.t", State: api.TableStreaming}},
	}}}
}

// A webhook may have accepted records since the first leader's hand-over.
func TestResumedChangeRepeatsHandOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := fixture.Healing(t, `{pipeline: p, sources: [{name: in, url: 'webhook://u:${env:UNSET_IN_TESTS}@localhost:1/t'}],
			targets: [{name: dw, url: 'postgres://u:${env:UNSET_IN_TESTS}@dw/copy'}]}`)
		p.Members[0].State, p.Members[1].State = stored.Running, stored.Running
		c := &reportingCluster{memoryCluster: &memoryCluster{t: t, writesLeft: 3}}
		c.put(p)
		if err := NewService(c).Rollout.ReplacePart(t.Context(), p, "dw"); err == nil || !rollout.IsStopped(c.pipeline()) {
			t.Fatalf("the change has ended with %v", err)
		}
		c.writesLeft = -1
		for _, failure := range []error{errors.New("no broker answers"), nil} {
			c.backlogErr = failure
			err := NewService(c).Rollout.FinishChange(t.Context(), "p")
			isReplaced := c.pipeline().Member("p.dw.id").Name == ""
			if isKnown := c.backlogErr == nil; (err == nil) != isKnown || isReplaced != isKnown {
				t.Errorf("the backlog is known: %v; the sink is replaced: %v; %v", isKnown, isReplaced, err)
			}
		}
	})
}

// A new source would not deliver the changes that were committed while there was no leader.
func TestResumedReloadWaitsForEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := fixture.Healing(t, `{pipeline: p, sources: [{name: in, url: 'postgres://u:${env:UNSET_IN_TESTS}@db/shop'}],
			targets: [{name: log, url: 'kafka:///events'}]}`)
		p.Members = stored.AllStopped(p.Members)
		p.Intent = &stored.Intent{
			Stage: stored.StageStop, Before: stored.States{"p.in.id": stored.Running, "p.log.id": stored.Running},
			Next: &stored.Successor{Spec: p.Spec, Members: p.Members[1:], Switched: []string{"log"}},
		}
		c := &reportingCluster{memoryCluster: &memoryCluster{t: t, writesLeft: -1}, lags: true}
		c.put(p)
		err := NewService(c).Rollout.FinishChange(t.Context(), "p")
		if err == nil || c.pipeline().Changing() || c.states["p.in.id"] != stored.Running {
			t.Errorf("the change is not undone: %v, %v", err, c.states)
		}
	})
}
