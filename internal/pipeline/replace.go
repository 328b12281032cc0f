package pipeline

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

// carryOut stores a change, and returns the objects that it has left behind.
func (s *Service) carryOut(ctx context.Context, c *change) ([]api.Leftover, error) {
	if err := s.refuseOlderFunctions(c); err != nil {
		return nil, err
	}
	if !c.needsStop() {
		return nil, s.store(ctx, c)
	}
	// A client that disconnects must not leave the pipeline stopped.
	return s.replace(context.WithoutCancel(ctx), c)
}

func (s *Service) store(ctx context.Context, c *change) (err error) {
	if c.action == api.PlanCreate {
		s.forgetContracts(ctx, c.spec.Name)
		return s.cluster.Store(ctx, c.next, "created")
	}
	next := *c.next
	next.Members, err = withEras(c.old, c.next, nil, nil, nil)
	if err != nil {
		return err
	}
	return s.cluster.Store(ctx, &next, "changed: "+c.fields())
}

// fields lists the changed fields of the spec.
func (c *change) fields() string {
	fields := map[string]bool{}
	for _, x := range c.changes {
		fields[x.Key[:strings.IndexAny(x.Key+".", ".[")]] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(fields)), ", ")
}

// replace stops all connectors, stores a change, and starts them again. A connector with another name
// could not fence an old one.
func (s *Service) replace(ctx context.Context, c *change) (left []api.Leftover, err error) {
	if c.old.Outdated == nil { // outdated connectors must not run
		if err := s.handOver(ctx, c); err != nil {
			return nil, err
		}
	}
	p, err := s.storeIntent(ctx, c.old, c.intent(), "began a change: "+c.fields())
	if err != nil {
		return nil, err
	}
	if p, err = s.storeSuccessor(ctx, p, c); err == nil {
		left, err = s.startSuccessor(ctx, p)
	}
	if err != nil && !s.abandon(ctx, c.spec.Name) {
		return nil, fault.New(fault.Unavailable, "The change of pipeline %s was interrupted, and the leader will "+
			"finish it: %v", c.spec.Name, err)
	}
	return left, err
}

// intent returns the first intent of a change. Paused connectors stay paused, and new ones are
// paused if the whole pipeline is.
func (c *change) intent() *Intent {
	wanted, after := c.old.wantedStates(), states{}
	allPaused := !slices.ContainsFunc(c.old.Members, func(m Member) bool { return wanted[m.Name] != paused })
	for _, m := range c.next.Members {
		switch {
		case allPaused || wanted[m.Name] == paused:
			after[m.Name] = paused
		case c.old.CutOver && wanted[m.Name] != running:
			after[m.Name] = stopped
		default:
			after[m.Name] = running
		}
	}
	next := &successor{
		Spec: c.next.Spec, ID: c.next.ID, Members: c.next.Members, Skipped: c.next.Skipped, Switched: c.switched,
		Moved: c.moved, Detail: "changed: " + c.fields(),
	}
	if c.endsEras() {
		next.Shapes = c.shapes
	}
	return &Intent{Stage: stageStop, Before: c.old.states(), After: after, Next: next}
}

// successor returns the pipeline that follows the stage stop.
func (p *Pipeline) successor() *Pipeline {
	next, from := *p, p.Intent.Next
	next.Spec, next.ID, next.Members, next.Skipped = from.Spec, from.ID, allStopped(from.Members), from.Skipped
	next.Outdated = nil
	return &next
}

func allStopped(members []Member) []Member {
	members = slices.Clone(members)
	for i := range members {
		members[i].State = stopped
	}
	return members
}

// storeSuccessor runs the stage stop, and returns the pipeline in the stage start.
func (s *Service) storeSuccessor(ctx context.Context, p *Pipeline, c *change) (*Pipeline, error) {
	if err := s.drain(ctx, c); err != nil {
		return nil, err
	}
	if err := s.deliverUnmaskable(ctx, c); err != nil {
		return nil, err
	}
	if err := s.stop(ctx, p); err != nil {
		return nil, err
	}
	if err := s.refuseOrphanedKeys(ctx, c); err != nil {
		return nil, err
	}
	if err := s.placeNewReaders(ctx, c); err != nil {
		return nil, err
	}
	if err := s.detachOffsets(ctx, redirectedSinks(c.old, c.next)); err != nil {
		return nil, err
	}
	intent := &Intent{
		Stage: stageStart, After: p.Intent.After, Replaced: c.replaced().Members, Moved: p.Intent.Next.Moved,
	}
	next := p.successor()
	members, err := s.closeEras(ctx, c, next)
	if err != nil {
		return nil, err
	}
	next.Members = members
	return s.storeIntent(ctx, next, intent, p.Intent.Next.Detail)
}

// repeatStop is storeSuccessor after an interruption. Sources may have taken records since the
// hand-over, and only running tasks tell whether changes wait. So a change that could lose such
// records first lets the old connectors run again.
func (s *Service) repeatStop(ctx context.Context, p *Pipeline) (*Pipeline, error) {
	d, err := define(p.Intent.Next.Spec)
	if err != nil {
		return nil, fault.New(fault.Conflict, "This version of Millrace refuses the definition: %v", err)
	}
	c := &change{definition: d, old: p, next: p.successor(), switched: p.Intent.Next.Switched}
	c.shapes = p.Intent.Next.Shapes
	readsOnce := func(m Member) bool { return m.reloads() == connectors.ReloadsNever }
	mayLoseRecords := len(c.switched) > 0 || slices.ContainsFunc(p.With(api.RoleSource), readsOnce)
	if mayLoseRecords && p.Outdated == nil {
		if err := s.restart(ctx, p, p.Intent.Before); err != nil {
			return nil, err
		}
		restarted, err := s.Get(p.Spec.Name)
		if err != nil {
			return nil, err
		}
		c.old = new(*restarted)
		c.old.Intent = nil // a changing pipeline passes no barrier
		o := s.awaitTables(ctx, c.old)
		isStarting := func(m Member) bool { return m.State == running && !o.runs(m) && !o.hasFailed(m) }
		if slices.ContainsFunc(o.Members, isStarting) {
			return nil, fault.New(fault.Unavailable, "The pipeline must first deliver its waiting changes, but its tasks "+
				"have not started; see millrace cluster status")
		}
		if err := s.catchUp(ctx, c); err != nil {
			return nil, err
		}
		if err := s.handOver(ctx, c); err != nil {
			return nil, err
		}
	}
	return s.storeSuccessor(ctx, p, c)
}

// startSuccessor runs the stage start, and returns the objects that it could not remove.
func (s *Service) startSuccessor(ctx context.Context, p *Pipeline) ([]api.Leftover, error) {
	left := cleanReplaced(ctx, p)
	if err := s.restart(ctx, p, p.Intent.After); err != nil {
		return nil, err
	}
	left = append(left, s.releaseTopics(ctx, p.replaced(), true)...)
	_, err := s.storeIntent(ctx, p, nil, "")
	return left, err
}

// replaced returns the former connectors of a pipeline in the stage start.
func (p *Pipeline) replaced() *Pipeline { return &Pipeline{Spec: p.Spec, Members: p.Intent.Replaced} }

// cleanReplaced removes the objects of the former connectors from their databases. If a successor
// has started, that is done already, and objects with these names may be the successor's.
func cleanReplaced(ctx context.Context, p *Pipeline) (left []api.Leftover) {
	if !p.isStopped() {
		return nil
	}
	for _, m := range slices.Concat(p.replaced().With(api.RoleSource), p.Intent.Moved) {
		if !slices.ContainsFunc(p.Members, m.sharesObjects) && m.clean(ctx) != nil {
			left = append(left, sourceLeftovers(m)...)
		}
	}
	return append(left, cleanTargets(ctx, p.replaced())...)
}

// placeNewReaders makes connectors start at the end of the existing topics that they have not read.
func (s *Service) placeNewReaders(ctx context.Context, c *change) error {
	for _, m := range c.next.Members {
		for _, topic := range m.inputs() {
			writes := func(old Member) bool { return old.Role != api.RoleTarget && old.Topic() == topic }
			read := c.old.member(m.Name).inputs()
			if slices.Contains(read, topic) || !slices.ContainsFunc(c.old.Members, writes) {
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
func (s *Service) detachOffsets(ctx context.Context, sinks []Member) error {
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
		for _, topic := range m.inputs() {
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

// sharesObjects reports whether another connector takes over a source's objects, such as its
// replication slot.
func (m Member) sharesObjects(other Member) bool {
	return !slices.ContainsFunc(append([]string{config.ConnectorClass}, m.AsSource().ObjectKeys...),
		func(key string) bool { return m.Config[key] != other.Config[key] })
}

func (s *Service) stop(ctx context.Context, p *Pipeline) error {
	if err := s.cluster.SetState(ctx, p.Spec.Name, stopped); err != nil {
		return err
	}
	for _, m := range p.Members {
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
	}
	return nil
}
