package rollout

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	deliveryPoll = 200 * time.Millisecond
	// flushEvery keeps a sink with a backlog from writing tiny files.
	flushEvery = time.Second
)

// ending describes an edit or a deletion by the ways that it ends.
type ending struct {
	old *stored.Pipeline
	// refuses reports whether the request must fail if changes still wait on a way.
	refuses func(revision.Cut) bool
	refusal func(revision.Cut, *stored.Waiting) error
}

func endingOf(c *revision.Change) ending {
	refusal := func(cut revision.Cut, waiting *stored.Waiting) error { return refuseCut(c, cut, waiting) }
	return ending{old: c.Old, refuses: c.Refuses, refusal: refusal}
}

// delivery waits until the changes on some cuts have arrived, or refuses their request.
type delivery struct {
	ending
	cluster stored.Cluster
	cuts    []revision.Cut
	// sourcesRun means that further changes arrive, so that only the present ones are awaited.
	sourcesRun bool

	// ends has the offset behind the awaited records of each topic.
	ends      map[string]int64
	flushedAt time.Time
}

func (d *delivery) await(ctx context.Context) error {
	deadline := time.Now().Add(revision.HandOverTime)
	d.ends = map[string]int64{}
	for len(d.cuts) > 0 {
		if err := d.check(ctx, time.Now().After(deadline)); err != nil {
			return err
		}
		if len(d.cuts) > 0 && backoff.Sleep(ctx, deliveryPoll) != nil {
			return ctx.Err()
		}
	}
	return nil
}

// check removes the cuts that need no further wait.
func (d *delivery) check(ctx context.Context, isLate bool) error {
	state, err := d.cluster.Backlog(ctx, d.old)
	if err != nil {
		return d.giveUp(err)
	}
	for topic, now := range state.Topics {
		if _, isKnown := d.ends[topic]; !isKnown || !d.sourcesRun {
			d.ends[topic] = now.End
		}
		state.Topics[topic] = backlog.Range{First: now.First, End: min(now.End, d.ends[topic])}
	}
	var open []revision.Cut
	var gatherers []string
	for _, cut := range d.cuts {
		waiting, err := cut.Find(ctx, d.cluster, state)
		if err != nil {
			return d.giveUp(err)
		}
		if waiting == nil {
			continue
		}
		isHalted := slices.ContainsFunc(cut.Chain[1:], func(m stored.Member) bool { return m.State != stored.Running })
		isStuck, isTroubled := isLate || isHalted || waiting.IsHeld, cut.IsTroubled(d.cluster)
		if d.refuses(cut) && isStuck {
			return d.refusal(cut, waiting)
		}
		if !d.refuses(cut) && (isStuck || isTroubled) {
			continue
		}
		open = append(open, cut)
		d.reopenEnds(cut, waiting.Reader)
		if sink := cut.Sink(); waiting.Reader == sink.Name && sink.Gathers() {
			gatherers = revision.AppendNew(gatherers, sink.Name)
		}
	}
	d.cuts = open
	d.flush(ctx, gatherers)
	return nil
}

// reopenEnds forgets the ends of the topics behind a step, which has yet to write its results there.
func (d *delivery) reopenEnds(cut revision.Cut, reader string) {
	isBehind := false
	for _, writer := range cut.Chain[:len(cut.Chain)-1] {
		if isBehind = isBehind || writer.Name == reader; isBehind {
			delete(d.ends, writer.Topic())
		}
	}
}

// giveUp ends the wait after an error of Kafka.
func (d *delivery) giveUp(err error) error {
	if slices.ContainsFunc(d.cuts, d.refuses) {
		return unreadBacklog(err)
	}
	d.cuts = nil
	return nil
}

// flush asks the sinks that gather files to finish them. A token would do so too, but it needs a
// running source.
func (d *delivery) flush(ctx context.Context, sinks []string) {
	if len(sinks) == 0 || time.Since(d.flushedAt) < flushEvery {
		return
	}
	d.flushedAt = time.Now()
	for _, name := range sinks {
		_ = d.cluster.Signal(ctx, name, api.Signal{Type: connectors.SyncSignal}) // a later round repeats it
	}
}

func unreadBacklog(err error) error {
	return fault.New(fault.Unavailable, "Nothing was changed: cannot check for undelivered changes: %v", err)
}

func refuseCut(c *revision.Change, cut revision.Cut, waiting *stored.Waiting) error {
	effect, remedy := "lose them", "To give them up, repeat the request with --discard-waiting"
	if cut.IsMixed {
		effect = "pass them through a mixture of old and new steps, or split their transactions"
		remedy = "To give them up, first remove the target with --discard-waiting"
	}
	if c.ChangesSteps() {
		remedy = "To add a mask now, make it the first of the pipeline's steps, as a mapping without a config, and " +
			"change no other step: it then also covers the waiting changes. " + remedy
	}
	return fault.New(fault.Conflict, "Nothing was changed. %s. This request would %s. %s shows the cause. Repeat "+
		"the request when the pipeline runs and has caught up, or edit only the target's url, when or mappings "+
		"first. %s", cut.Describe(waiting), effect, shell.Command("millrace pipeline status", c.Spec.Name), remedy)
}
