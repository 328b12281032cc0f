package rollout

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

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

// drain stops the sources, and waits until the targets of events that switch to new topics have
// delivered all changes of their old ones.
func (s drainer) drain(ctx context.Context, c *revision.Change) error {
	if len(c.Switched) == 0 {
		return nil
	}
	if err := s.refuseHeld(ctx, c); err != nil {
		return err
	}
	if err := s.stopSources(ctx, c.Old); err != nil {
		return err
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	deadline := time.Now().Add(revision.HandOverTime)
	for _, m := range c.Old.Members { // each comes after the writers of its topics
		if !slices.Contains(c.Switched, m.Part) && (m.Role != api.RoleStep || !c.Old.IsShared(m)) {
			continue
		}
		for done := false; !done; time.Sleep(live.SyncPoll) {
			if done, err = hasReadAll(ctx, m, admin); err != nil {
				return err
			} else if !done && (m.State != stored.Running || time.Now().After(deadline)) {
				return refuseBacklog(c, m.Part)
			}
		}
	}
	return s.refuseHeld(ctx, c)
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

// refuseHeld refuses a change if a switched target would lack changes at the ends of its topics. It also
// reads the sinks' notes, because a report can be late, and a stopped task sends none.
func (s drainer) refuseHeld(ctx context.Context, c *revision.Change) error {
	for _, target := range c.Switched {
		sink, names := c.Old.End(target), []string{target}
		drops, err := s.dropsQueues(ctx, c, names)
		if err != nil {
			return err
		}
		notes, err := s.cluster.SinkNotes(ctx, sink.Name)
		if err != nil {
			return err
		}
		o := s.live.Observe(c.Old).WithoutLastingHolds(c.Next)
		if drops || parked.HoldsChanges(notes, sink.Inputs()) || holdsChanges(o, names, c.Broken) {
			return refuseBacklog(c, target)
		}
	}
	return nil
}

// refuseBacklog takes the name of a target, or that of a source for its shared steps.
func refuseBacklog(c *revision.Change, part string) error {
	if !slices.Contains(c.Switched, part) {
		part = definition.Enumerate(c.Switched)
	}
	return fault.New(fault.Conflict, "Nothing was changed: changes for %s still wait in Kafka, and this edit would "+
		"lose them or split their transactions. %s shows the cause. Repeat the request when the pipeline runs and has "+
		"caught up, or edit only the target's url, when or mappings first. To add a mask now, make it the first of the "+
		"pipeline's steps, as a mapping without a config, and change no other step: it then also covers the waiting "+
		"changes. To give up these changes, first remove the target, or delete the pipeline if it has no other",
		part, shell.Command("millrace pipeline status", c.Spec.Name))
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

// holdsChanges is withholds for all sources, and for the targets with some names. A broken source never
// ends its loads, and its successor repeats them, so they do not count.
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

// withholds reports whether a target would lack changes of a source even after it has read its topics
// to their ends. These changes wait for a table or a step.
func withholds(o status.Observation, source, target stored.Member) bool {
	return isIncompleteAtEnd(o.Stream(source, target))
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

// dropsQueues reports whether a change removes a connector in which changes wait for some targets. It
// reads the topics, because a stopped task reports nothing.
func (s drainer) dropsQueues(ctx context.Context, c *revision.Change, targets []string) (drops bool, err error) {
	err = s.live.EachParked(ctx, c.Replaced(), func(m stored.Member, _ *parked.Queue) {
		drops = drops || c.Old.IsShared(m) || slices.Contains(targets, m.Part)
	})
	return drops, err
}
