package follow

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// This file connects the real supervisor with the simulation, and stands for the comparison.

const simEvery = time.Minute

// simLeader implements supervisor.Pipeline and supervisor.States.
type simLeader struct {
	*simulation
	stored map[control.ID]control.Copy
	token  int64
	// missed is the feed's question.
	missed control.Missed
}

func (l *simLeader) start() *supervisor.Supervisor {
	l.mu.Lock()
	stored := maps.Clone(l.stored)
	l.mu.Unlock()
	return supervisor.Start(l.t.Context(), supervisor.Config{
		Pipeline: l, States: l, Copies: stored, NewToken: l.newToken, Log: slog.New(panicLog{slog.DiscardHandler, l}),
	})
}

// panicLog fails the simulation at a panic, which the supervisor only logs.
type panicLog struct {
	slog.Handler
	leader *simLeader
}

func (panicLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelError }

func (p panicLog) Handle(_ context.Context, r slog.Record) error {
	p.leader.t.Errorf("seed %d: %v", p.leader.seed, r)
	return nil
}

func (l *simLeader) newToken(passed int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.token = control.NextToken(max(l.token, passed), time.Now())
	return l.token
}

func (l *simLeader) Put(id control.ID, c control.Copy) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.forgetsDoubts {
		c.Doubts = control.Doubts{}
	}
	l.stored[id] = c
}

func (*simLeader) IsStored(control.ID) bool { return true }

func (l *simLeader) Record(changes []control.Transition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range changes {
		if c := t.After; c.Phase != t.Before.Phase {
			l.seen[string(c.Phase)+" "+string(c.Question)] = true
			l.note("%s %s: %s %s %s %+v", t.ID.Target, t.ID.Table, c.Phase, c.Cause, c.Question, c.Found.Counts)
		}
		if t.ID == feedID {
			l.missed = t.After.Missed
		}
	}
	if l.feed != nil {
		l.feed.record(changes, l.missed)
	}
}

func (s *simulation) targetOf(id control.ID) (_ *simTarget, table string) {
	at := slices.IndexFunc(s.targets, func(t *simTarget) bool { return t.name == id.Target })
	return s.targets[at], strings.TrimPrefix(id.Table, "shop.")
}

func (l *simLeader) Observe() (view control.View, revision string, exists bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	view = control.View{Describe: l.describe, Every: simEvery, RowsPerSecond: 5000}
	for _, t := range l.targets {
		stream := control.Stream{
			Source: "db", Target: t.name, Connectors: control.Connectors{Source: "db", Sink: t.sinkConnector.name},
			Running: !t.isDown, Marker: t.marker, Tables: t.report(), Gap: l.source.gapFor(t.sinkConnector.name),
		}
		view.Streams, revision = append(view.Streams, stream), revision+t.sinkConnector.name
	}
	if l.feed != nil {
		view.Streams = append(view.Streams, l.feed.stream())
	}
	return view, revision, true
}

func (l *simLeader) describe(id control.ID) (policy control.Policy, version string, ok bool) {
	if id == feedID {
		return control.Policy{Kind: control.EventFeed, Every: simEvery, Root: id.Table, HasLog: true}, "", true
	}
	t, table := l.targetOf(id)
	policy = control.Policy{Every: simEvery, Compares: true, Repairs: true, Saves: true, Root: id.Table}
	if t.step.kind.isConnected(table) {
		policy.Stateful, policy.Group, policy.HasSum = true, "step", t.step.kind == sumStep
	}
	if table == simTotals {
		policy.IsSum, policy.Root = true, "shop."+simOrders
	}
	return policy, "", true
}

func (l *simLeader) Send(_ context.Context, m control.Message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.source
	for _, task := range m.Reloads {
		if task.Order.ID <= s.served {
			continue
		}
		s.served = task.Order.ID
		table := strings.TrimPrefix(task.ID.Table, "shop.")
		r := connectors.ReloadRequest{Removal: task.Order.Removal, LostLog: task.Order.LostLog}
		if !task.Order.AllTargets {
			r.For = task.Connectors.Sink
		}
		if task.Order.SendsMissed {
			r = l.feed.withReplacement(r, task.Missed)
		}
		if r.For != "" && l.isJoined(task.ID) {
			s.askReload(simCustomers, connectors.ReloadRequest{For: r.For, Removal: connectors.RemoveFew, LostLog: r.LostLog})
		}
		l.note("the source reloads %s: %+v, keys %v", table, r, requestedKeys(r.Rows))
		s.askReload(strings.Replace(table, simTotals, simOrders, 1), r)
	}
	if m.CloseGap != "" && m.CloseGap == s.gap.ID {
		l.note("the gap closes")
		s.gap = connectors.Gap{}
	}
	s.token = max(s.token, m.Token)
	return nil
}

func (l *simLeader) isJoined(id control.ID) bool {
	if id == feedID {
		return false
	}
	t, table := l.targetOf(id)
	return t.step.kind == joinStep && table == simOrders
}

// simComparison is the result of a comparison, with the keys that differ. own has those that the
// copy has, and others all but the extra ones.
type simComparison struct {
	control.Outcome
	extra, others, own []int64
}

func (c simComparison) request() *connectors.RepairRequest {
	r := &connectors.RepairRequest{Columns: simColumns[:1], Deletes: len(c.extra)}
	for _, key := range slices.Concat(c.extra, c.others) {
		r.Keys = append(r.Keys, [][]byte{strconv.AppendInt(nil, key, 10)})
	}
	return r
}

// requestedKeys returns the keys of a request, which may be nil.
func requestedKeys(r *connectors.RepairRequest) (keys []int64) {
	for i := 0; r != nil && i < len(r.Keys); i++ {
		key, _ := strconv.ParseInt(string(r.Keys[i][0]), 10, 64)
		keys = append(keys, key)
	}
	return keys
}

func (l *simLeader) Work(ctx context.Context, job *supervisor.Job, batch control.Batch) {
	for _, task := range batch.Tasks {
		if task.Order.Action == control.Survey || task.Order.Action == control.Check {
			job.Report(task, control.Outcome{Verdict: control.Omitted, Separate: true})
			continue
		}
		var before simComparison
		for follows := true; follows; {
			found, ok := l.compareWhenQuiet(ctx, task)
			if !ok {
				return
			}
			if task.KeepsKeys && len(before.own) > 0 {
				found.Unkept = len(found.own) >= len(before.own)
			} else {
				found.Repaired = before.Found.Counts
			}
			if task.Cause == control.LostLog && found.Found.ByKeys {
				found.Keys = found.request()
			}
			task, follows = job.Report(task, found.Outcome)
			follows, before = follows && job.Clear(ctx, task), found
			if follows {
				l.repair(task, found)
			}
		}
	}
}

func (l *simLeader) repair(task control.Task, found simComparison) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t, table := l.targetOf(task.ID)
	if !task.KeepsKeys || len(found.own) == 0 {
		rows := found.request()
		rows.For, rows.Mark = task.Connectors.Sink, task.RepairMark().String()
		l.source.reloads = append(l.source.reloads, &simReload{table: table, rows: rows})
		return
	}
	key := *l.source.shapeOf(table)
	key.Columns = key.Columns[:1]
	rows := &guard.Rows{Topic: topicOf(table), Table: &key}
	for _, id := range found.own {
		rows.Add(record.Row{record.Int(id)})
	}
	if err := t.request(guard.Request{Keep: rows}); !l.lacksGate {
		l.must(err)
	}
}

// compareWhenQuiet waits until no message is on its way to the target.
func (l *simLeader) compareWhenQuiet(ctx context.Context, task control.Task) (found simComparison, ok bool) {
	for !ok && backoff.Sleep(ctx, tick) == nil {
		l.mu.Lock()
		t, table := l.targetOf(task.ID)
		if len(t.queue)+len(l.source.reloads) == 0 {
			t.countSaved()
			found, ok = t.compare(table, task.Kept), true
		}
		l.mu.Unlock()
	}
	return found, ok
}

func (t *simTarget) compare(table string, kept control.Kept) (c simComparison) {
	c.Began, c.Separate = time.Now(), true
	isMasked := table == simOrders && t.step.kind == maskStep
	if table == simOrders && (t.step.kind == opaqueStep || t.step.kind == changedStep) {
		c.Verdict = control.Unknown
		return c
	}
	want, has := t.step.kind.expect(t.sim.source.simDatabase, table), t.rowsOf(table, keyColumnOf(table))
	keptKeys := t.rowsOf(guard.KeptName(t.db.nameOf(table)), keyColumnOf(table))
	found := control.Difference{CopyRows: int64(len(has)), SourceRows: int64(len(want)), Summary: "differs"}
	for _, key := range t.differingKeys(want, has) {
		isExtra := want[key] == nil
		switch {
		case has[key] == nil:
			found.Missing, c.others = found.Missing+1, append(c.others, key)
		case keptKeys[key] != nil:
			c.Kept.Keys = true
		case isExtra && kept.Extra, !isExtra && kept.Changed:
			c.Kept = c.Kept.Union(control.Kept{Extra: isExtra, Changed: !isExtra})
		case isExtra:
			found.Extra, c.own, c.extra = found.Extra+1, append(c.own, key), append(c.extra, key)
		default:
			found.Changed, c.own, c.others = found.Changed+1, append(c.own, key), append(c.others, key)
		}
	}
	c.Verdict, c.Complete = control.Equal, !isMasked
	if found.Total() > 0 {
		found.ByKeys, found.Named = table != simTotals, len(c.own) > 0
		c.Verdict, c.Found, c.Complete = control.Different, found, false
	}
	return c
}

// differingKeys ignores the columns that the source has dropped, as the comparison does.
func (t *simTarget) differingKeys(want, has map[int64]memoryRow) (keys []int64) {
	for key, row := range has {
		row = maps.Clone(row)
		maps.DeleteFunc(row, func(name, _ string) bool {
			return strings.Contains(name, "__old_") || name == "note" && !t.sim.source.hasNote
		})
		if !maps.Equal(row, want[key]) {
			keys = append(keys, key)
		}
	}
	for key := range want {
		if has[key] == nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
