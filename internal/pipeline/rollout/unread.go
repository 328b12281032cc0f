package rollout

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Changes also wait in a source's log. A request that removes a table or a slot therefore first lets
// the source write them to Kafka. The proof is a token in the source's own topic, so it needs no
// running target.

// needsLog reports whether the target of a cut needs the rest of its source's log before that source
// ends. A mirror ends with an earlier state of the source, and a queue or folder keeps its records.
func needsLog(p *stored.Pipeline, cut revision.Cut) bool {
	return !p.CutOver && !cut.IsMirror && !cut.Source().AsSource().Records
}

// losesUnread reports whether a change would lose the unread changes of a cut's source.
func (s drainer) losesUnread(c *revision.Change, cut revision.Cut) bool {
	source := cut.Source()
	switch {
	case !cut.IsPartial && (cut.IsBroken || c.Broken[source.Part]): // the edit is the remedy
		return false
	case c.RemovesSource(source):
		return needsLog(c.Old, cut)
	case cut.Removes == nil:
		return false
	}
	// A sink that does not run may report no tables.
	tables := slices.Collect(maps.Keys(s.live.Observe(c.Old).Stream(source, cut.Sink()).Tables))
	return len(tables) == 0 || slices.ContainsFunc(tables, cut.Removes)
}

// readLogs returns when the sources of some cuts have reached the present ends of their logs.
func (s drainer) readLogs(ctx context.Context, e ending, cuts []revision.Cut) error {
	ctx, cancel := context.WithTimeout(ctx, revision.HandOverTime)
	defer cancel()
	for _, source := range e.old.With(api.RoleSource) {
		isOwn := func(cut revision.Cut) bool { return cut.Source().Name == source.Name }
		// Only Millrace stops a source, after a cut-over or a request that has passed this check.
		if source.State == stored.Stopped || !slices.ContainsFunc(cuts, isOwn) {
			continue
		}
		obstacle := s.readLog(ctx, e.old, source)
		at := slices.IndexFunc(cuts, func(cut revision.Cut) bool { return isOwn(cut) && e.refuses(cut) })
		if obstacle == "" || at < 0 {
			continue
		}
		return fault.New(fault.Conflict, "Nothing was changed. The source %s, so it may have unread changes that this "+
			"request would lose. The target %q needs them because %s. Repeat the request when %s succeeds. To give "+
			"them up, repeat it with --discard-waiting", obstacle, cuts[at].Sink().Part, cuts[at].Need(),
			shell.Command("millrace pipeline wait", e.old.Spec.Name))
	}
	return nil
}

// readLog returns "" when a source has reached the present end of its log. Otherwise the result
// completes the sentence "The source …".
func (s drainer) readLog(ctx context.Context, p *stored.Pipeline, source stored.Member) (obstacle string) {
	if source.State == stored.Paused {
		return "is paused (" + shell.Command("millrace pipeline resume", p.Spec.Name) + " starts it)"
	}
	search := tokenSearch{topic: source.Topic(), token: s.live.TokenAbove(s.live.Observe(p)), next: -1}
	for signalled := (time.Time{}); ; {
		switch {
		case search.advance(ctx, s.cluster, p):
			return ""
		case s.live.Observe(p).HasFailed(source):
			return "has failed"
		case search.next >= 0 && time.Since(signalled) >= flushEvery:
			signalled = time.Now()
			_ = s.cluster.Signal(ctx, source.Name, live.TokenSignal(search.token)) // a later round repeats it
		}
		if backoff.Sleep(ctx, deliveryPoll) != nil {
			return "has not caught up with its log and its loads"
		}
	}
}

// tokenSearch looks for a token in the new records of a source's topic.
type tokenSearch struct {
	topic string
	token int64
	// next is negative until the end of the topic is known.
	next int64
}

// advance reports whether the token has arrived. After an error, the next call continues.
func (t *tokenSearch) advance(ctx context.Context, c stored.Cluster, p *stored.Pipeline) (isFound bool) {
	state, err := c.Backlog(ctx, p)
	if err != nil {
		return false
	}
	kept := state.Topics[t.topic]
	if t.next < 0 {
		t.next = kept.End
	}
	unseen := backlog.Range{First: max(t.next, kept.First), End: kept.End}
	_ = stored.ReadRecords(ctx, c, t.topic, unseen, func(m *kafka.Fetched) bool {
		t.next = m.Offset + 1
		if tableevent.Is(m) && !tableevent.IsCommit(m) {
			e, err := tableevent.Decode(m)
			isFound = err == nil && e.Kind == connectors.StreamSynced && e.Token >= t.token
		}
		return !isFound
	})
	return isFound
}
