package rollout

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// handOver waits until the targets whose connectors a change replaces have all records of the
// sources that cannot be read again. The new connectors would miss them. These sources take no
// further records meanwhile.
func (s drainer) handOver(ctx context.Context, c *revision.Change) error {
	var token int64
	for deadline := time.Now().Add(revision.HandOverTime); ; time.Sleep(live.SyncPoll) {
		o := s.live.Observe(c.Old)
		if token == 0 {
			token = s.live.TokenAbove(o)
		}
		source, target := s.findUnfinished(ctx, c, o, token)
		if target == "" {
			return nil
		}
		if o.IsPaused() || time.Now().After(deadline) {
			return fault.New(fault.Conflict, "Nothing was changed: the source %q cannot be read again, and the target %q "+
				"may lack some of its records. Repeat the request when the pipeline runs and has caught up. To give up "+
				"these records, give the target another name with millrace apply", source, target)
		}
	}
}

// findUnfinished returns a source and a target for which handOver must still wait, or empty names.
func (s drainer) findUnfinished(
	ctx context.Context, c *revision.Change, o status.Observation, token int64,
) (from, to string) {
	targets := slices.DeleteFunc(c.Replaced().With(api.RoleTarget), func(m stored.Member) bool {
		return !slices.Contains(c.TargetNames(), m.Part)
	})
	barrier := control.Barrier{Token: token, Level: control.ChangesArrived}
	for _, source := range o.With(api.RoleSource) {
		if source.Reloads() != connectors.ReloadsNever || len(targets) == 0 {
			continue
		}
		waits := func(t stored.Member) bool {
			return withholds(o, source, t) || len(o.QueuesBetween(source.Part, t.Part).Tables) > 0
		}
		if i := slices.IndexFunc(targets, waits); i >= 0 {
			return source.Part, targets[i].Part // a hold would only turn senders away
		}
		holds := o.Runs(source) && s.cluster.Signal(ctx, source.Name, api.Signal{Type: tabular.HoldSignal}) == nil &&
			s.cluster.Signal(ctx, source.Name, live.TokenSignal(token)) == nil
		for _, target := range targets {
			stream := o.Stream(source, target)
			stream.Drained = o.HasFailed(source) && o.IsIdle(source.Part) && o.IsIdle(target.Part)
			if !holds && !stream.Drained || !barrier.Check([]control.Stream{stream}, nil).Passed() {
				from, to = source.Part, target.Part
			}
		}
	}
	return from, to
}
