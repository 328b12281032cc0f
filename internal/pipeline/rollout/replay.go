package rollout

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/stored"
)

// A replay moves the offsets of a target's senders back. They then read old and new changes in one
// order, so ids stay the same, and each key ends on its newest change. A second reader beside the
// live one could overtake it.

// StageReplay stops the senders and moves their offsets. The stage start follows.
const StageReplay stored.Stage = "replay"

// startFor returns the offsets at which a stopped sender continues. It skips no change that the sender
// still lacks.
func startFor(r *stored.Replay, sender stored.Member, committed stored.Offsets) stored.Offsets {
	from := stored.Offsets{}
	for topic, planned := range r.From {
		if slices.Contains(stored.InputTopics(sender), topic) {
			from[topic] = max(planned, min(r.Start[topic], committed[topic]))
		}
	}
	return from
}

// RewindSenders runs the stage replay, and then the stage start.
func (s *Runner) RewindSenders(ctx context.Context, p *stored.Pipeline) error {
	r := p.Intent.Replay
	for _, m := range p.Senders(p.Member(r.Sink)) {
		if err := s.cluster.SetConnectorState(ctx, m.Name, stored.Stopped); err != nil {
			return err
		}
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
		var committed stored.Offsets
		if r.Start != nil { // the stop commits deliveries that the plan could not see
			var err error
			if committed, err = stored.CommittedBy(ctx, s.cluster, []stored.Member{m}); err != nil {
				return err
			}
		}
		if err := s.cluster.Rewind(ctx, m.Name, startFor(r, m, committed)); err != nil {
			return err
		}
	}
	p, err := s.StoreIntent(ctx, p.WithReplay(r.Sink, r), &stored.Intent{Stage: stored.StageStart, After: p.Intent.After},
		"")
	if err == nil {
		_, err = s.startSuccessor(ctx, p)
	}
	return err
}
