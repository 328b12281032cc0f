package rollout

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// CarryOut stores a change, and returns the objects that it has left behind.
func (s *Runner) CarryOut(ctx context.Context, c *revision.Change) ([]api.Leftover, error) {
	if err := s.refuseOlderFunctions(c); err != nil {
		return nil, err
	}
	s.sources.noteCreations(ctx, c.Old, c.Next)
	if !c.NeedsStop() {
		if err := s.drainer.checkFirst(ctx, c); err != nil {
			return nil, err
		}
		return nil, s.Store(ctx, c)
	}
	// A client that disconnects must not leave the pipeline stopped.
	return s.replace(context.WithoutCancel(ctx), c)
}

// Store stores a change that needs no stop of the connectors.
func (s *Runner) Store(ctx context.Context, c *revision.Change) (err error) {
	if c.Action == api.PlanCreate {
		s.forgetContracts(ctx, c.Spec.Name)
		return s.cluster.Store(ctx, c.Next, "created")
	}
	next := *c.Next
	next.Members, err = revision.WithEras(c.Old, c.Next, nil, nil, nil)
	if err != nil {
		return err
	}
	return s.cluster.Store(ctx, &next, "changed: "+fields(c))
}

// fields lists the changed fields of the spec.
func fields(c *revision.Change) string {
	fields := map[string]bool{}
	for _, x := range c.Changes {
		fields[x.Key[:strings.IndexAny(x.Key+".", ".[")]] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(fields)), ", ")
}

// replace stops all connectors, stores a change, and starts them again. A connector with another name
// could not fence an old one.
func (s *Runner) replace(ctx context.Context, c *revision.Change) (left []api.Leftover, err error) {
	if err := s.drainer.checkFirst(ctx, c); err != nil {
		return nil, err
	}
	p, err := s.StoreIntent(ctx, c.Old, intent(c), "began a change: "+fields(c))
	if err != nil {
		return nil, err
	}
	if p, err = s.storeSuccessor(ctx, p, c); err == nil {
		left, err = s.startSuccessor(ctx, p)
	}
	if err != nil && !s.Abandon(ctx, c.Spec.Name) {
		return nil, fault.New(fault.Unavailable, "The change of pipeline %s was interrupted, and the leader will "+
			"finish it: %v", c.Spec.Name, err)
	}
	return left, err
}

// intent returns the first intent of a change. Paused connectors stay paused, and new ones are
// paused if the whole pipeline is.
func intent(c *revision.Change) *stored.Intent {
	wanted, after := c.Old.WantedStates(), stored.States{}
	allPaused := !slices.ContainsFunc(c.Old.Members, func(m stored.Member) bool { return wanted[m.Name] != stored.Paused })
	for _, m := range c.Next.Members {
		switch {
		case allPaused || wanted[m.Name] == stored.Paused:
			after[m.Name] = stored.Paused
		case c.Old.CutOver && wanted[m.Name] != stored.Running:
			after[m.Name] = stored.Stopped
		default:
			after[m.Name] = stored.Running
		}
	}
	next := &stored.Successor{
		Spec: c.Next.Spec, ID: c.Next.ID, Members: c.Next.Members, Skipped: c.Next.Skipped, Switched: c.Switched,
		Moved: c.Moved, DiscardsWaiting: c.DiscardsWaiting, Broken: c.Broken, Stranded: c.Stranded,
		Detail: "changed: " + fields(c),
	}
	if c.EndsEras() {
		next.Shapes = c.Shapes
	}
	return &stored.Intent{Stage: stored.StageStop, Before: c.Old.States(), After: after, Next: next}
}

// successor returns the pipeline that follows the stage stop.
func successor(p *stored.Pipeline) *stored.Pipeline {
	next, from := *p, p.Intent.Next
	next.Spec, next.ID, next.Members, next.Skipped = from.Spec, from.ID, stored.AllStopped(from.Members), from.Skipped
	next.Outdated, next.Rescued = nil, nil
	for _, sink := range next.With(api.RoleTarget) {
		if from.Broken[sink.Part] {
			next.Rescued = append(next.Rescued, sink.Name)
		}
	}
	return &next
}

// storeSuccessor runs the stage stop, and returns the pipeline in the stage start.
func (s *Runner) storeSuccessor(ctx context.Context, p *stored.Pipeline, c *revision.Change) (*stored.Pipeline, error) {
	if err := s.drainer.drain(ctx, c); err != nil {
		return nil, err
	}
	if err := s.drainer.deliverUnmaskable(ctx, c); err != nil {
		return nil, err
	}
	if err := s.Stop(ctx, p); err != nil {
		return nil, err
	}
	if err := s.drainer.refuseOrphanedKeys(ctx, c); err != nil {
		return nil, err
	}
	if err := s.placeNewReaders(ctx, c); err != nil {
		return nil, err
	}
	if err := s.detachOffsets(ctx, revision.RedirectedSinks(c.Old, c.Next)); err != nil {
		return nil, err
	}
	intent := &stored.Intent{
		Stage: stored.StageStart, After: p.Intent.After, Replaced: c.Replaced().Members, Moved: p.Intent.Next.Moved,
	}
	next := successor(p)
	members, err := s.closeEras(ctx, c, next)
	if err != nil {
		return nil, err
	}
	next.Members = members
	return s.StoreIntent(ctx, next, intent, p.Intent.Next.Detail)
}

// repeatStop is storeSuccessor after an interruption. Only running connectors deliver the waiting
// changes, so a change that could lose some first lets the old ones run again.
func (s *Runner) repeatStop(ctx context.Context, p *stored.Pipeline) (*stored.Pipeline, error) {
	d, err := definition.Define(p.Intent.Next.Spec)
	if err != nil {
		return nil, fault.New(fault.Conflict, "This version of Millrace refuses the definition: %v", err)
	}
	c := &revision.Change{
		Blueprint: expansion.NewBlueprint(d), Old: p, Next: successor(p), Switched: p.Intent.Next.Switched,
	}
	next := p.Intent.Next
	c.Shapes, c.Moved, c.Broken, c.Stranded = next.Shapes, next.Moved, next.Broken, next.Stranded
	c.DiscardsWaiting = next.DiscardsWaiting
	mayLoseRecords := slices.ContainsFunc(s.drainer.wholeCuts(c), c.Refuses)
	if mayLoseRecords && p.Outdated == nil {
		if err := s.restart(ctx, p, p.Intent.Before); err != nil {
			return nil, err
		}
		restarted, err := s.live.Get(p.Spec.Name)
		if err != nil {
			return nil, err
		}
		c.Old = new(*restarted)
		c.Old.Intent = nil // a changing pipeline passes no barrier
		o := s.AwaitTables(ctx, c.Old)
		isStarting := func(m stored.Member) bool { return m.State == stored.Running && !o.Runs(m) && !o.HasFailed(m) }
		if slices.ContainsFunc(o.Members, isStarting) {
			return nil, fault.New(fault.Unavailable, "The pipeline must first deliver its waiting changes, but its tasks "+
				"have not started; see millrace cluster status")
		}
		if err := s.drainer.catchUp(ctx, c); err != nil {
			return nil, err
		}
		if err := s.drainer.checkFirst(ctx, c); err != nil {
			return nil, err
		}
	}
	return s.storeSuccessor(ctx, p, c)
}

// startSuccessor runs the stage start, and returns the objects that it could not remove.
func (s *Runner) startSuccessor(ctx context.Context, p *stored.Pipeline) ([]api.Leftover, error) {
	left := s.cleanReplaced(ctx, p)
	if err := s.restart(ctx, p, p.Intent.After); err != nil {
		return nil, err
	}
	left = append(left, s.cleaner.releaseTopics(ctx, replaced(p), true)...)
	_, err := s.StoreIntent(ctx, p, nil, "")
	return left, err
}

// replaced returns the former connectors of a pipeline in the stage start.
func replaced(p *stored.Pipeline) *stored.Pipeline {
	return &stored.Pipeline{Spec: p.Spec, Members: p.Intent.Replaced}
}

// cleanReplaced removes the objects of the former connectors from their databases. If a successor
// has started, that is done already, and objects with these names may be the successor's.
func (s *Runner) cleanReplaced(ctx context.Context, p *stored.Pipeline) (left []api.Leftover) {
	if !IsStopped(p) {
		return nil
	}
	hasHeir := func(m stored.Member) bool { return slices.ContainsFunc(p.Members, m.SharesObjects) }
	ended := slices.DeleteFunc(slices.Concat(replaced(p).With(api.RoleSource), p.Intent.Moved), hasHeir)
	left, _ = s.sources.free(ctx, p.Spec.Name, ended, false) // the leftovers name each failure
	return append(left, cleanTargets(ctx, replaced(p))...)
}

// placeNewReaders makes connectors start at the end of the existing topics that they have not read.
func (s *Runner) placeNewReaders(ctx context.Context, c *revision.Change) error {
	for _, m := range c.Next.Members {
		for _, topic := range m.Inputs() {
			writes := func(old stored.Member) bool { return old.Role != api.RoleTarget && old.Topic() == topic }
			read := c.Old.Member(m.Name).Inputs()
			if slices.Contains(read, topic) || !slices.ContainsFunc(c.Old.Members, writes) {
				continue
			}
			if err := s.cluster.StartAtEnd(ctx, m.Name, topic); err != nil {
				return fault.New(fault.Unavailable, "Cannot store the first offset of %s: %v", m.Label(), err)
			}
		}
	}
	return nil
}

// detachOffsets lets stopped sinks continue at their groups' offsets, although their next destinations
// have no offsets of them, or older ones.
func (s *Runner) detachOffsets(ctx context.Context, sinks []stored.Member) error {
	if len(sinks) == 0 {
		return nil
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	for _, m := range sinks {
		group := admin.Names().Group(m.Name, m.Config[config.GroupOverride])
		offsets, err := admin.GroupCommitted(ctx, group)
		if err != nil {
			return err
		}
		detached := map[kafka.TopicPartition]kafka.Committed{}
		for _, topic := range m.Inputs() {
			tp := kafka.TopicPartition{Topic: topic}
			if _, err := strconv.ParseInt(offsets[tp].Note, 10, 64); err == nil { // the note is the target's offset
				detached[tp] = kafka.Committed{Offset: offsets[tp].Offset, Note: kafka.NoteUnread}
			}
		}
		if len(detached) == 0 {
			continue
		}
		if err := admin.CommitGroup(ctx, group, detached); err != nil {
			return fault.New(fault.Unavailable, "Cannot store the offsets of %s: %v", m.Label(), err)
		}
	}
	return nil
}

// Stop stops all connectors of a pipeline, and waits until no task runs.
func (s *Runner) Stop(ctx context.Context, p *stored.Pipeline) error {
	if err := s.cluster.SetState(ctx, p.Spec.Name, stored.Stopped); err != nil {
		return err
	}
	for _, m := range p.Members {
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
	}
	return nil
}

// AwaitTables observes a pipeline. It first waits a while for tasks that restart, as they do after the previous change
// of a table, because these report no tables.
func (s *Runner) AwaitTables(ctx context.Context, p *stored.Pipeline) status.Observation {
	ctx, cancel := context.WithTimeout(ctx, live.RestartTime)
	defer cancel()
	for {
		o := s.live.Observe(p)
		silent := func(m stored.Member) bool { return len(o.ReportedTables(m)) == 0 }
		if o.AllRun() && !slices.ContainsFunc(o.With(api.RoleTarget), silent) || o.Status().State == api.PipelineFailed ||
			o.IsPaused() || backoff.Sleep(ctx, live.SyncPoll) != nil {
			return o
		}
	}
}
