package revision

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Prepare validates and expands a spec. Its only I/O identifies changed addresses, looks for the
// changes that wait there, and finds the keys of a source of records.
func (s *Reviser) Prepare(ctx context.Context, spec api.PipelineSpec) (*Change, error) {
	return s.prepare(ctx, spec, false)
}

// PrepareForEmpty is Prepare if the new servers of some MovedTargets lack their copies. A sink
// cannot continue there, because it keeps the state of its tables in the target.
func (s *Reviser) PrepareForEmpty(ctx context.Context, spec api.PipelineSpec, targets []string) (*Change, error) {
	return s.prepare(ctx, spec, false, targets...)
}

// PrepareAutomatic is Prepare for a change that no user has asked for.
func (s *Reviser) PrepareAutomatic(ctx context.Context, spec api.PipelineSpec) (*Change, error) {
	return s.prepare(ctx, spec, true)
}

func (s *Reviser) prepare(
	ctx context.Context, spec api.PipelineSpec, isAutomatic bool, emptyTargets ...string,
) (*Change, error) {
	old := &stored.Pipeline{}
	if found := s.cluster.Load(spec.Name); spec.Name != "" && len(found) > 0 {
		old = found[0]
	}
	if spec.OnNew == definition.OnNewHold && spec.Approved == nil {
		spec.Approved = old.Spec.Approved
	}
	if err := checkPinned(old, spec); err != nil {
		return nil, err
	}
	var d *definition.Definition
	spec, err := definition.RestoreSecrets(spec, old.Spec)
	if err == nil {
		spec.Enums = definition.ChooseEnums(spec)
		d, err = definition.Define(spec)
	}
	if err != nil {
		return nil, definition.RefuseSpec(err)
	}
	c := &Change{Blueprint: expansion.NewBlueprint(d), Old: old, Action: api.PlanChange, Changes: []api.KeyChange{}}
	c.Stored, c.isAutomatic = old, isAutomatic
	c.Next = &stored.Pipeline{
		Spec: spec, ID: old.ID, Index: old.Index, CutOver: old.CutOver, Skipped: old.Skipped,
		Returns: old.Returns, CutoverRequest: old.CutoverRequest, Corrections: old.Corrections, Pinned: old.Pinned,
	}
	if old.Index == 0 {
		c.Action = api.PlanCreate
	} else if old.Outdated != nil {
		s.reconcile(ctx, c)
	} else if c.Changes = definition.Diff(old.Spec, spec); len(c.Changes) == 0 {
		c.Action, c.Next = api.PlanUnchanged, old
	} else {
		c.busyMoves = s.findBusyMoves(ctx, c, emptyTargets)
		if !c.ContinueStreams(ctx, expansion.LayoutOf(old, s.cluster.TopicPrefix())) {
			c.Action = api.PlanReload
		}
	}
	if c.Action == api.PlanCreate || c.Action == api.PlanReload {
		s.Renew(ctx, c)
	}
	c.InheritInstalled(old)
	return c, nil
}

// Renew gives the next pipeline a new ID, and so new connectors and topics. Only the connectors that
// carry events stay.
func (s *Reviser) Renew(ctx context.Context, c *Change) {
	l := expansion.NewLayout(s.cluster.TopicPrefix(), c.Old.ID)
	c.Stored, c.Loads = nil, nil
	unread := c.carryEvents(ctx, l)
	if c.Action == api.PlanCreate {
		c.adoptTargets()
	}
	switch {
	case len(c.Repaired) > 0:
		c.Request(l, connectors.ReloadRequest{Repair: true})
		for _, step := range definition.EveryStep(c.Spec) {
			c.addLoad("", stored.StateInputs(step.PipelineStep))
		}
		c.requestLoads(l)
	case c.Action == api.PlanReload: // it marks the rows of the new source's first load as reloaded
		c.Loads = nil
		c.Request(l, connectors.ReloadRequest{})
		for _, name := range unread {
			delete(l.Requests, name)
		}
	}
	c.Next.ID, c.Next.Members, c.Next.Skipped = l.ID, c.Expand(l), nil
	c.Switched = switchedTargets(c.Old, c.Next)
}

// reconcile plans the change from an outdated pipeline. Nobody knows which steps have made the
// copies' rows, so all tables are loaded. Connectors that have lasted keep their offsets.
func (s *Reviser) reconcile(ctx context.Context, c *Change) {
	restart := api.KeyChange{Key: "connectors", Old: new("stopped by a restore"), New: new("reconciled")}
	c.Changes = append(definition.Diff(c.Old.Spec, c.Spec), restart)
	c.addLoad("", definition.AllTables)
	continues := !slices.ContainsFunc(c.SourceNames(), c.Old.HasLost) &&
		c.ContinueStreams(ctx, expansion.LayoutOf(c.Old, s.cluster.TopicPrefix()))
	if !continues || len(c.Switched) > 0 { // a switch would have to run the outdated connectors
		c.Action, c.Repaired, c.Switched = api.PlanReload, nil, nil
	}
}
