package replay

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Replay sends a target of events its changes since a time again. It does not wait for their
// delivery.
func (s *Replayer) Replay(ctx context.Context, name string, in api.ReplayRequest) (out *api.Replay, err error) {
	since, err := rewind.ParseTime(in.Since, time.Now())
	if err != nil {
		return nil, fault.New(fault.Invalid, "since: %v", err)
	}
	err = s.rollout.Modify(ctx, name, func(p *stored.Pipeline) error {
		sink, err := s.live.Observe(p).ReplayTarget(in.Target)
		if err != nil {
			return err
		}
		r, err := planReplay(ctx, s.cluster, p, sink, in, since)
		if err != nil {
			return err
		}
		out = &r.Replay
		if in.DryRun {
			return nil
		}
		if r.Gap != "" && !in.Partial {
			return fault.New(fault.Conflict, "%s Nothing was sent. To begin at that time, add --partial", r.Gap)
		}
		return s.BeginReplay(context.WithoutCancel(ctx), p, r)
	})
	return out, err
}

// BeginReplay stores the intent of a replay, and rewinds its senders. The caller holds the lock.
func (s *Replayer) BeginReplay(ctx context.Context, p *stored.Pipeline, r *stored.Replay) error {
	intent := &stored.Intent{Stage: rollout.StageReplay, Before: p.States(), After: p.States(), Replay: r}
	detail := fmt.Sprintf("began a replay for target %s since %s", r.Target, rewind.FormatTime(r.SinceUnixMS))
	stored, err := s.rollout.StoreIntent(ctx, p, intent, detail+": "+r.Amount)
	if err != nil {
		return err
	}
	if err = s.rollout.RewindSenders(ctx, stored); err != nil && !s.rollout.Abandon(ctx, p.Spec.Name) {
		return fault.New(fault.Unavailable, "The start of the replay was interrupted, and the leader will finish it: %v", err)
	}
	return err
}

// distanceFrom returns the number of offsets up to the replay's end.
func distanceFrom(r *stored.Replay, at stored.Offsets) (records int64) {
	for topic, until := range r.Until {
		records += max(0, until-at[topic])
	}
	return records
}

// EndReplays removes a replay whose senders have caught up.
func (s *Replayer) EndReplays(ctx context.Context, p *stored.Pipeline) error {
	for _, r := range p.Replays() {
		at, err := stored.CommittedBy(ctx, s.cluster, p.Senders(p.Member(r.Sink)))
		if err != nil {
			return err
		}
		if distanceFrom(r, at) == 0 {
			return s.IfUnchanged(ctx, p, func() error { return s.cluster.Store(ctx, p.WithReplay(r.Sink, nil), "") })
		}
	}
	return nil
}

// IfUnchanged calls f under a pipeline's lock, unless the pipeline is changing, or has changed
// since it was read.
func (s *Replayer) IfUnchanged(ctx context.Context, read *stored.Pipeline, f func() error) error {
	unlock, free := s.rollout.TryLock(ctx, read.Spec.Name)
	if !free {
		return nil
	}
	defer unlock()
	if p, err := s.live.Get(read.Spec.Name); err != nil || p.Index != read.Index || p.Changing() {
		return err
	}
	return f()
}
