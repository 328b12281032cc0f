package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// drainer waits for undelivered changes before an edit replaces connectors, or refuses the edit.
type drainer struct {
	cluster stored.Cluster
	live    *live.Pipelines
}

// checkFirst runs before a change stops or stores anything. It waits for the targets that have a
// problem, so that a refused edit does not interrupt the sources. It also waits for the changes of
// removed tables, because such an edit needs no stop.
func (s drainer) checkFirst(ctx context.Context, c *revision.Change) error {
	if err := s.refuseUnfinished(c); err != nil {
		return err
	}
	e, cuts := endingOf(c), c.Cuts(s.cluster)
	unread := slices.DeleteFunc(slices.Clone(cuts), func(cut revision.Cut) bool { return !s.losesUnread(c, cut) })
	if err := s.readLogs(ctx, e, unread); err != nil {
		return err
	}
	return s.deliverPresent(ctx, e, cuts)
}

// deliverPresent waits for those changes on some cuts that need running sources, or that may cause a
// refusal.
func (s drainer) deliverPresent(ctx context.Context, e ending, cuts []revision.Cut) error {
	s.awaitSlowSteps(ctx, e.old, cuts)
	cuts = slices.DeleteFunc(slices.Clone(cuts), func(cut revision.Cut) bool {
		return !cut.IsPartial && (!e.refuses(cut) || !cut.IsTroubled(s.cluster))
	})
	return (&delivery{ending: e, cluster: s.cluster, cuts: cuts, sourcesRun: true}).await(ctx)
}

// awaitSlowSteps gives the queues of slow steps some time. A stopped source would not empty them.
func (s drainer) awaitSlowSteps(ctx context.Context, p *stored.Pipeline, cuts []revision.Cut) {
	ctx, cancel := context.WithTimeout(ctx, revision.HandOverTime)
	defer cancel()
	hasQueue := func(cut revision.Cut) bool {
		stream := s.live.Observe(p).Stream(cut.Source(), cut.Sink())
		for table, facts := range stream.Tables {
			if facts.Queued && len(cut.Queues) > 0 && cut.Selects(table) {
				return stream.Running && !stream.Parked
			}
		}
		return false
	}
	for slices.ContainsFunc(cuts, hasQueue) {
		if backoff.Sleep(ctx, deliveryPoll) != nil {
			return
		}
	}
}

// wholeCuts returns the cuts that need stopped sources.
func (s drainer) wholeCuts(c *revision.Change) []revision.Cut {
	return slices.DeleteFunc(c.Cuts(s.cluster), func(cut revision.Cut) bool { return cut.IsPartial })
}

// drain stops the sources, and waits until the targets have the changes that they need from the
// connectors and topics that a change ends.
func (s drainer) drain(ctx context.Context, c *revision.Change) error {
	cuts := s.wholeCuts(c)
	if len(cuts) == 0 {
		return nil
	}
	if err := s.deliverAll(ctx, endingOf(c), cuts); err != nil {
		return err
	}
	return s.refuseUnfinished(c)
}

// deliverAll stops the sources, and waits for the changes on some cuts.
func (s drainer) deliverAll(ctx context.Context, e ending, cuts []revision.Cut) error {
	if err := s.stopSources(ctx, e.old); err != nil {
		return err
	}
	return (&delivery{ending: e, cluster: s.cluster, cuts: cuts}).await(ctx)
}

func (s drainer) stopSources(ctx context.Context, p *stored.Pipeline) error {
	for _, m := range p.With(api.RoleSource) {
		if err := s.cluster.Stop(ctx, m.Name); err != nil {
			return err
		}
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
	}
	return nil
}

// refuseUnfinished refuses a change if a switched target of events is amid a load, or holds a
// table. Its sink stays, and could not finish that work in another topic.
func (s drainer) refuseUnfinished(c *revision.Change) error {
	for _, cut := range c.Cuts(s.cluster) {
		target := cut.Sink().Part
		if !slices.Contains(c.Switched, target) || !c.Refuses(cut) {
			continue
		}
		if holdsChanges(s.live.Observe(c.Old).WithoutLastingHolds(c.Next), []string{target}, c.Broken) {
			return refuseCut(c, cut, &stored.Waiting{})
		}
	}
	return nil
}

// refuseOrphanedKeys keeps a stopped sink with parked keys from becoming a function target, which would
// never retry them.
func (s drainer) refuseOrphanedKeys(ctx context.Context, c *revision.Change) error {
	for _, old := range revision.RedirectedSinks(c.Old, c.Next) {
		if c.Target(c.Next.Member(old.Name).Part).Function == "" {
			continue
		}
		notes, err := s.cluster.SinkNotes(ctx, old.Name)
		if err != nil {
			return err
		}
		if len(parked.QueuesOfSink(notes, old.Inputs())) > 0 {
			return fault.New(fault.Conflict, "Nothing was changed: a function cannot take over the suspended rows of "+
				"target %s. First retry or skip the rows in %s", old.Part, shell.Command(parked.ListCommand, c.Spec.Name))
		}
	}
	return nil
}

// holdsChanges reports whether some targets would lack changes even at the ends of their topics. A
// broken source never ends its loads, and its successor repeats them, so they do not count.
func holdsChanges(o status.Observation, targets []string, broken map[string]bool) bool {
	isLoading := func(_ string, t control.TableFacts) bool {
		return t.State == control.TableLoading || t.State == control.TableReloading
	}
	return slices.ContainsFunc(o.Streams(), func(stream control.Stream) bool {
		if broken[stream.Source] {
			maps.DeleteFunc(stream.Tables, isLoading)
		}
		return slices.Contains(targets, stream.Target) && isIncompleteAtEnd(stream)
	})
}

func isIncompleteAtEnd(stream control.Stream) bool {
	stream.Drained = true
	return !control.Barrier{Level: control.ChangesArrived}.Check([]control.Stream{stream}, nil).Passed()
}

// hasReadAll reports whether a step or sink has committed the ends of its topics.
func hasReadAll(ctx context.Context, m stored.Member, admin *kafka.Admin) (bool, error) {
	offsets, err := admin.GroupOffsets(ctx, admin.Names().Group(m.Name, m.Config[config.GroupOverride]))
	if err != nil {
		return false, err
	}
	for _, topic := range m.Inputs() {
		ends, err := admin.CommittedEnds(ctx, topic)
		if errors.Is(err, kafka.ErrUnknownTopic) && offsets[kafka.TopicPartition{Topic: topic}] == 0 {
			continue // its writer has never run
		}
		if tp := (kafka.TopicPartition{Topic: topic}); err != nil || offsets[tp] < ends[tp] {
			return false, err
		}
	}
	return true, nil
}

// catchUp waits until the switched targets have the changes that were committed during an
// interruption, if their source ends. No other source would deliver them.
func (s drainer) catchUp(ctx context.Context, c *revision.Change) error {
	losesSource := func(stream control.Stream) bool {
		ends := c.Next.Member(stream.Connectors.Source).Name == ""
		return ends && stream.Running && slices.Contains(c.Switched, stream.Target)
	}
	ctx, cancel := context.WithTimeout(ctx, revision.HandOverTime)
	defer cancel()
	if s.awaitStreams(ctx, c.Old, losesSource) {
		return nil
	}
	return fault.New(fault.Conflict, "The target %s has not caught up. Repeat the request when it has",
		definition.Enumerate(c.Switched))
}

// awaitStreams reports whether all present changes of the chosen streams arrive before the context
// ends. It does not wait for a stream that is halted.
func (s drainer) awaitStreams(ctx context.Context, p *stored.Pipeline, isChosen func(control.Stream) bool) bool {
	isHalted := func(stream control.Stream) bool { return !stream.Running }
	barrier := control.Barrier{Token: s.live.TokenAbove(s.live.Observe(p)), Level: control.ChangesArrived}
	for {
		streams := slices.DeleteFunc(s.live.Observe(p).Streams(), func(stream control.Stream) bool {
			return !isChosen(stream)
		})
		if barrier.Check(streams, nil).Passed() {
			return true
		}
		_ = s.live.SignalSync(ctx, p, barrier.Token) // the next round repeats it
		if slices.ContainsFunc(streams, isHalted) || backoff.Sleep(ctx, live.SyncPoll) != nil {
			return false
		}
	}
}
