package pipeline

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
)

// drain stops the sources, and waits until the targets of events that switch to new topics have
// delivered all changes of their old ones.
func (s *Service) drain(ctx context.Context, c *change) error {
	if len(c.switched) == 0 {
		return nil
	}
	if err := s.refuseHeld(ctx, c); err != nil {
		return err
	}
	if err := s.stopSources(ctx, c.old); err != nil {
		return err
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	deadline := time.Now().Add(handOverTime)
	for _, m := range c.old.Members { // each comes after the writers of its topics
		if !slices.Contains(c.switched, m.Part) && (m.Role != api.RoleStep || !c.old.isShared(m)) {
			continue
		}
		for done := false; !done; time.Sleep(syncPoll) {
			if done, err = m.hasReadAll(ctx, admin); err != nil {
				return err
			} else if !done && (m.State != running || time.Now().After(deadline)) {
				return refuseBacklog(c, m.Part)
			}
		}
	}
	return s.refuseHeld(ctx, c)
}

func (s *Service) stopSources(ctx context.Context, p *Pipeline) error {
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
func (s *Service) refuseHeld(ctx context.Context, c *change) error {
	for _, target := range c.switched {
		sink, names := c.old.End(target), []string{target}
		drops, err := s.dropsQueues(ctx, c, names)
		if err != nil {
			return err
		}
		notes, err := s.cluster.SinkNotes(ctx, sink.Name)
		if err != nil {
			return err
		}
		o := s.observe(c.old).withoutLastingHolds(c.next)
		if drops || parked.HoldsChanges(notes, sink.inputs()) || o.holdsChanges(names, c.broken) {
			return refuseBacklog(c, target)
		}
	}
	return nil
}

// refuseBacklog takes the name of a target, or that of a source for its shared steps.
func refuseBacklog(c *change, part string) error {
	if !slices.Contains(c.switched, part) {
		part = enumerate(c.switched)
	}
	return fault.New(fault.Conflict, "Nothing was changed: changes for %s still wait in Kafka, and this edit would "+
		"lose them or split their transactions. %s shows the cause. Repeat the request when the pipeline runs and has "+
		"caught up, or edit only the target's url, when or mappings first. To add a mask now, make it the first of the "+
		"pipeline's steps, as a mapping without a config, and change no other step: it then also covers the waiting "+
		"changes. To give up these changes, first remove the target, or delete the pipeline if it has no other",
		part, shell.Command("millrace pipeline status", c.spec.Name))
}

// refuseOrphanedKeys keeps a stopped sink with parked keys from becoming a function target, which would
// never retry them.
func (s *Service) refuseOrphanedKeys(ctx context.Context, c *change) error {
	for _, old := range redirectedSinks(c.old, c.next) {
		if c.target(c.next.member(old.Name).Part).Function == "" {
			continue
		}
		notes, err := s.cluster.SinkNotes(ctx, old.Name)
		if err != nil {
			return err
		}
		if len(parked.QueuesOfSink(notes, old.inputs())) > 0 {
			return fault.New(fault.Conflict, "Nothing was changed: a function cannot take over the parked rows of target "+
				"%s. First retry or skip the rows in %s", old.Part, shell.Command("millrace pipeline parked list", c.spec.Name))
		}
	}
	return nil
}

// holdsChanges is withholds for all sources, and for the targets with some names. A broken source never
// ends its loads, and its successor repeats them, so they do not count.
func (o observation) holdsChanges(targets []string, broken map[string]bool) bool {
	isLoading := func(_ string, t control.TableFacts) bool {
		return t.State == control.TableLoading || t.State == control.TableReloading
	}
	return slices.ContainsFunc(o.streams(), func(stream control.Stream) bool {
		if broken[stream.Source] {
			maps.DeleteFunc(stream.Tables, isLoading)
		}
		return slices.Contains(targets, stream.Target) && isIncompleteAtEnd(stream)
	})
}

// withholds reports whether a target would lack changes of a source even after it has read its topics
// to their ends. These changes wait for a table or a step.
func (o observation) withholds(source, target Member) bool {
	return isIncompleteAtEnd(o.stream(source, target))
}

func isIncompleteAtEnd(stream control.Stream) bool {
	stream.Drained = true
	return !control.Barrier{Level: control.ChangesArrived}.Check([]control.Stream{stream}, nil).Passed()
}

// hasReadAll reports whether a step or sink has committed the ends of its topics.
func (m Member) hasReadAll(ctx context.Context, admin *kafka.Admin) (bool, error) {
	offsets, err := admin.GroupOffsets(ctx, admin.Names().Group(m.Name, m.Config[config.GroupOverride]))
	if err != nil {
		return false, err
	}
	for _, topic := range m.inputs() {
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
func (s *Service) catchUp(ctx context.Context, c *change) error {
	losesSource := func(stream control.Stream) bool {
		ends := c.next.member(stream.Connectors.Source).Name == ""
		return ends && stream.Running && slices.Contains(c.switched, stream.Target)
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	if s.awaitStreams(ctx, c.old, losesSource) {
		return nil
	}
	return fault.New(fault.Conflict, "The target %s has not caught up. Repeat the request when it has",
		enumerate(c.switched))
}

// awaitStreams reports whether all present changes of the chosen streams arrive before the context
// ends. It does not wait for a stream that is halted.
func (s *Service) awaitStreams(ctx context.Context, p *Pipeline, isChosen func(control.Stream) bool) bool {
	isHalted := func(stream control.Stream) bool { return !stream.Running }
	barrier := control.Barrier{Token: s.tokenAbove(s.observe(p)), Level: control.ChangesArrived}
	for {
		streams := slices.DeleteFunc(s.observe(p).streams(), func(stream control.Stream) bool { return !isChosen(stream) })
		if barrier.Check(streams, nil).Passed() {
			return true
		}
		_ = s.signalSync(ctx, p, barrier.Token) // the next round repeats it
		if slices.ContainsFunc(streams, isHalted) || backoff.Sleep(ctx, syncPoll) != nil {
			return false
		}
	}
}
