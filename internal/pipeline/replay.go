package pipeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/rewind"
)

// A replay moves the offsets of a target's senders back. They then read old and new changes in one
// order, so ids stay the same, and each key ends on its newest change. A second reader beside the
// live one could overtake it.

// stageReplay stops the senders and moves their offsets. The stage start follows.
const stageReplay stage = "replay"

// replay is stored from its request until the senders are back at the offsets Until.
type replay struct {
	api.Replay
	Sink  string  `json:"sink"`
	Until offsets `json:"until"`
	// Start is the offset of the requested time. From is lower where a sender had not committed that
	// offset at the time of the plan. Earlier releases did not store Start.
	Start offsets `json:"start,omitempty"`
}

// startFor returns the offsets at which a stopped sender continues. It skips no change that the sender
// still lacks.
func (r *replay) startFor(sender Member, committed offsets) offsets {
	from := offsets{}
	for topic, planned := range r.From {
		if slices.Contains(inputTopics(sender), topic) {
			from[topic] = max(planned, min(r.Start[topic], committed[topic]))
		}
	}
	return from
}

func (m Member) canReplay() bool { return m.AsTarget().Events && m.AsTarget().NoReplay == "" }

// Replay sends a target of events its changes since a time again. It does not wait for their
// delivery.
func (s *Service) Replay(ctx context.Context, name string, in api.ReplayRequest) (out *api.Replay, err error) {
	since, err := rewind.ParseTime(in.Since, time.Now())
	if err != nil {
		return nil, fault.New(fault.Invalid, "since: %v", err)
	}
	err = s.modify(ctx, name, func(p *Pipeline) error {
		sink, err := s.observe(p).replayTarget(in.Target)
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
		return s.beginReplay(context.WithoutCancel(ctx), p, r)
	})
	return out, err
}

// replayTarget returns a target's sink, or the reason why it cannot have a replay.
func (o observation) replayTarget(name string) (Member, error) {
	sinks := o.With(api.RoleTarget)
	var names []string
	for _, m := range sinks {
		names = append(names, m.Part)
	}
	at := slices.Index(names, name)
	if at < 0 {
		return Member{}, fault.New(fault.NotFound, "Pipeline %s has no target %q; it has %s",
			o.Spec.Name, name, enumerate(names))
	}
	var reason string
	sink := sinks[at]
	switch senders := o.senders(sink); {
	case !sink.AsTarget().Events:
		reason = "it keeps a copy, in which old changes would replace newer rows. To correct a table, use " +
			shell.Command("millrace pipeline table reload", o.Spec.Name, "TABLE")
	case !sink.canReplay():
		reason = sink.AsTarget().NoReplay
	case slices.ContainsFunc(senders, func(m Member) bool { return keepsState(m.Config) }):
		reason = "its function keeps state, which would count each change twice"
	case slices.ContainsFunc(senders, o.isStranded):
		reason = "Kafka has deleted changes that it has not got; see millrace pipeline status"
	default:
		return sink, nil
	}
	return sink, fault.New(fault.Conflict, "Target %s cannot have a replay: %s", name, reason)
}

func (s *Service) beginReplay(ctx context.Context, p *Pipeline, r *replay) error {
	intent := &Intent{Stage: stageReplay, Before: p.states(), After: p.states(), Replay: r}
	detail := fmt.Sprintf("began a replay for target %s since %s", r.Target, rewind.FormatTime(r.SinceUnixMS))
	stored, err := s.storeIntent(ctx, p, intent, detail+": "+r.Amount)
	if err != nil {
		return err
	}
	if err = s.rewindSenders(ctx, stored); err != nil && !s.abandon(ctx, p.Spec.Name) {
		return fault.New(fault.Unavailable, "The start of the replay was interrupted, and the leader will finish it: %v", err)
	}
	return err
}

// rewindSenders runs the stage replay, and then the stage start.
func (s *Service) rewindSenders(ctx context.Context, p *Pipeline) error {
	r := p.Intent.Replay
	for _, m := range p.senders(p.member(r.Sink)) {
		if err := s.cluster.SetConnectorState(ctx, m.Name, stopped); err != nil {
			return err
		}
		if err := s.cluster.AwaitStop(ctx, m.Name); err != nil {
			return err
		}
		var committed offsets
		if r.Start != nil { // the stop commits deliveries that the plan could not see
			var err error
			if committed, err = committedBy(ctx, s.cluster, []Member{m}); err != nil {
				return err
			}
		}
		if err := s.cluster.Rewind(ctx, m.Name, r.startFor(m, committed)); err != nil {
			return err
		}
	}
	p, err := s.storeIntent(ctx, p.withReplay(r.Sink, r), &Intent{Stage: stageStart, After: p.Intent.After}, "")
	if err == nil {
		_, err = s.startSuccessor(ctx, p)
	}
	return err
}

// replays returns the running replays, in the order of the targets.
func (p *Pipeline) replays() (all []*replay) {
	for _, m := range p.Members {
		if r := p.Feeds[m.Name].Replay; r != nil {
			all = append(all, r)
		}
	}
	return all
}

// distanceFrom returns the number of offsets up to the replay's end.
func (r *replay) distanceFrom(at offsets) (records int64) {
	for topic, until := range r.Until {
		records += max(0, until-at[topic])
	}
	return records
}

// endReplays removes a replay whose senders have caught up.
func (s *Service) endReplays(ctx context.Context, p *Pipeline) error {
	for _, r := range p.replays() {
		at, err := committedBy(ctx, s.cluster, p.senders(p.member(r.Sink)))
		if err != nil {
			return err
		}
		if r.distanceFrom(at) == 0 {
			return s.ifUnchanged(ctx, p, func() error { return s.cluster.Store(ctx, p.withReplay(r.Sink, nil), "") })
		}
	}
	return nil
}

// ifUnchanged calls f under a pipeline's lock, unless the pipeline is changing, or has changed
// since it was read.
func (s *Service) ifUnchanged(ctx context.Context, read *Pipeline, f func() error) error {
	unlock, free := s.tryLock(ctx, read.Spec.Name)
	if !free {
		return nil
	}
	defer unlock()
	if p, err := s.Get(read.Spec.Name); err != nil || p.Index != read.Index || p.Changing() {
		return err
	}
	return f()
}

// showReplays adds the running replays to a status. Their targets are not up to date.
func (p *Pipeline) showReplays(status *api.PipelineStatus) {
	for _, r := range p.replays() {
		shown := r.Replay
		shown.Target, shown.Notes = p.member(r.Sink).Part, nil
		status.Replays = append(status.Replays, shown)
		status.Notes = append(status.Notes, fmt.Sprintf("Target %s gets a replay of its changes since %s. Its new "+
			"changes follow afterwards.", shown.Target, rewind.FormatTime(r.SinceUnixMS)))
		if r.Amount != "" {
			status.Notes[len(status.Notes)-1] += " The replay has " + r.Amount + "."
		}
		for i, t := range status.Tables {
			if t.Target == shown.Target && t.State == api.TableStreaming {
				status.Tables[i].State = api.TableCatchingUp
			}
		}
		if status.State == api.PipelineStreaming {
			status.State = api.PipelineLoading
		}
	}
}
