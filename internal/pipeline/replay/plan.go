package replay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	rowchange "github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/rewind"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	replayPlanTime = time.Minute
	// hazardSearchTime limits the reading of the records before an edit. After it, the plan assumes a
	// hazard.
	hazardSearchTime = 10 * time.Second
)

// The reasons why a replay cannot go back further.
const (
	gapDeleted = "Kafka has deleted earlier records, or is about to. The pipeline's retention " +
		"limits them, and pipeline reload removes them"
	gapJoined   = "the target was added later, or has got new topics"
	gapWhole    = "the target's per or tables were edited later, so earlier transactions may be incomplete"
	gapUpstream = "a later edit has added a filter or function, removed a mask, or changed the source's config, and " +
		"Kafka has the results of the former steps. --across-edits accepts that, and still applies new mappings and protect"
	gapFunction = "a step's function has got another version later, and Kafka has the results of the former one. " +
		"Add the columns that it now hides to protect, and use --across-edits"
	gapUnrecorded = "the pipeline was edited later, before the upgrade of Millrace (see millrace cluster history). " +
		"If that has added a mask or removed a table, Kafka still has the former values. --across-edits accepts that"
	gapRename = "the target's steps or condition were edited after a rename, so a mask may miss the former " +
		"name. --across-edits accepts that"
	gapUnchecked = "the target's steps or condition were edited later, and the earlier records could not be " +
		"searched for a rename that a mask would miss. --across-edits accepts that"
	gapIDs = "the target's steps or condition were edited later, so rows that share a record may " +
		"get each other's ids. --across-edits accepts that"
)

// replayPlanner finds the start of a replay in each topic.
type replayPlanner struct {
	feed        stored.Feed
	acrossEdits bool
	// functionMS is when the steps before the senders have got the present versions of their functions.
	functionMS int64
	// gets reports whether a message is of the target's tables and origins.
	gets           func(*kafka.Fetched) bool
	sinceMS, nowMS int64

	// earliestMS is the time since which the replay is complete, and gap the reason if that is after
	// sinceMS.
	earliestMS int64
	gap        string
	// changes is the result of count. isCountCut means that count has not reached the end.
	changes    int64
	isCountCut bool
	counter    changeCounter
}

func newReplayPlanner(
	c stored.Cluster, p *stored.Pipeline, t definition.Target, since time.Time, acrossEdits bool,
) *replayPlanner {
	sink := p.End(t.Name)
	return &replayPlanner{
		feed: p.Feeds[sink.Name], functionMS: stored.LatestEdits(c, p.UpstreamOf(sink)...).FunctionMS,
		acrossEdits: acrossEdits, gets: messageFilter(t), counter: newChangeCounter(p, t),
		sinceMS: since.UnixMilli(), earliestMS: since.UnixMilli(), nowMS: time.Now().UnixMilli(),
	}
}

func planReplay(ctx context.Context, c stored.Cluster, p *stored.Pipeline, sink stored.Member, in api.ReplayRequest,
	since time.Time,
) (*stored.Replay, error) {
	ctx, cancel := context.WithTimeout(ctx, replayPlanTime)
	defer cancel()
	d, err := definition.Define(p.Spec)
	if err != nil {
		return nil, definition.RefuseSpec(err)
	}
	t := d.Target(sink.Part)
	planner := newReplayPlanner(c, p, t, since, in.AcrossEdits)
	r := &stored.Replay{
		Target: sink.Part, From: stored.Offsets{}, Sink: sink.Name, Until: stored.Offsets{},
		Start: stored.Offsets{},
	}
	if err := planner.place(ctx, c, p.Senders(sink), r); err != nil {
		return nil, fault.New(fault.Unavailable, "Cannot find the start of the replay: %v", err)
	}
	r.SinceUnixMS, r.Records, r.Notes = planner.earliestMS, distanceFrom(r, r.From), replayNotes(p, t, sink)
	r.Changes, r.Amount = planner.changes, planner.describeCount(t)
	if addedMS := planner.feed.AddedMS; addedMS > max(r.SinceUnixMS, 0) {
		r.Notes = append(r.Notes, fmt.Sprintf("Tables were added to the pipeline, last at %s. The replay lacks their "+
			"changes from the time when they were not in it.", rewind.FormatTime(addedMS)))
	}
	if planner.gap != "" {
		r.Gap = fmt.Sprintf("Target %s cannot get all changes since %s: %s. The earliest possible time is %s.",
			sink.Part, rewind.FormatTime(planner.sinceMS), planner.gap, rewind.FormatTime(planner.earliestMS))
	}
	return r, nil
}

func messageFilter(t definition.Target) func(*kafka.Fetched) bool {
	selected := definition.Matcher(t.Tables...)
	return func(m *kafka.Fetched) bool {
		label, _ := tableevent.StreamOf(m)
		hasOrigin := t.Loads() || slices.Contains(t.WantedOrigins(), tableevent.OriginOf(m.Headers))
		isEvent := !tableevent.IsNoEvent(m.Headers, t.WantedOrigins())
		return hasOrigin && isEvent && (len(t.Tables) == 0 || selected(label.Table))
	}
}

func replayNotes(p *stored.Pipeline, t definition.Target, sink stored.Member) (notes []string) {
	// The time of the last deployment is no proof: a transaction can span it, and the source's clock can
	// be ahead.
	saved, _ := p.SplitRoute(sink)
	for _, step := range saved {
		if definition.RunsFunction(step.Keys) {
			notes = append(notes, fmt.Sprintf("The replay sends the stored results of %s, which does not run again. "+
				"A mask that it has got since then applies only to the columns in protect.", step.Label))
		}
	}
	if t.Class != "" {
		notes = append(notes, "A plugin that stores offsets in its own system may drop the replayed changes.")
	}
	if sink.State != stored.Running {
		notes = append(notes, fmt.Sprintf("The target is paused or stopped, and gets the changes after %s.",
			status.Observation{Pipeline: p}.ResumeCommand()))
	}
	return notes
}

// place sets the offsets of a replay.
func (pl *replayPlanner) place(ctx context.Context, c stored.Cluster, senders []stored.Member, r *stored.Replay) error {
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	committed, err := stored.PassedOffsets(ctx, admin, &stored.Pipeline{Members: senders})
	if err != nil {
		return err
	}
	for topic, at := range committed {
		stream, err := rewind.Open(ctx, c.Kafka(), admin, topic)
		if err != nil {
			return err
		}
		start, err := pl.startIn(ctx, topic, stream)
		if err != nil {
			return err
		}
		r.Start[topic] = start
		r.From[topic], r.Until[topic] = min(start, at), at // a target that lags must skip nothing
		if running := pl.feed.Replay; running != nil {
			r.Until[topic] = max(at, running.Until[topic])
		}
		pl.count(ctx, stream, r.From[topic], r.Until[topic])
	}
	return nil
}

func (pl *replayPlanner) limit(ms int64, gap string) {
	if ms > max(pl.earliestMS, 0) {
		pl.earliestMS, pl.gap = ms, gap
	}
}

// startIn returns the first offset of a topic that the replay may send, and notes the limits.
func (pl *replayPlanner) startIn(ctx context.Context, topic string, stream *rewind.Stream) (int64, error) {
	completeMS, err := stream.CompleteSince(ctx, pl.sinceMS, pl.nowMS)
	if err != nil {
		return 0, err
	}
	pl.limit(completeMS, gapDeleted)
	pl.limit(pl.feed.JoinedMS, gapJoined)
	pl.limit(pl.feed.WholeMS, gapWhole)
	fromMS := max(pl.sinceMS, pl.feed.WholeMS)
	if joined, known := pl.feed.Joined[topic]; known {
		stream.First = max(stream.First, joined)
	} else {
		fromMS = max(fromMS, pl.feed.JoinedMS)
	}
	if pl.acrossEdits {
		return stream.StartAt(ctx, fromMS)
	}
	pl.limit(pl.feed.UpstreamMS, gapUpstream)
	pl.limit(pl.feed.UnrecordedMS, gapUnrecorded)
	pl.limit(pl.functionMS, gapFunction)
	return pl.startAfterHazards(ctx, stream, max(fromMS, pl.feed.UpstreamMS, pl.feed.UnrecordedMS, pl.functionMS))
}

// startAfterHazards returns the offset at fromMS. If a later edit makes the messages before it unsafe
// to send, it returns the offset at that edit.
func (pl *replayPlanner) startAfterHazards(ctx context.Context, stream *rewind.Stream, fromMS int64) (int64, error) {
	editMS := pl.feed.SelectionMS
	start, err := stream.StartAt(ctx, fromMS)
	if err != nil || fromMS >= editMS {
		return start, err
	}
	end, err := stream.StartAt(ctx, editMS)
	if err != nil {
		return 0, err
	}
	if gap := pl.findHazard(ctx, stream, start, end); gap != "" {
		pl.limit(editMS, gap)
		return end, nil
	}
	return start, nil
}

// findHazard returns a reason why a target's edited steps must not get earlier messages, or "".
func (pl *replayPlanner) findHazard(ctx context.Context, log rewind.Log, from, to int64) (gap string) {
	ctx, cancel := context.WithTimeout(ctx, hazardSearchTime)
	defer cancel()
	err := log.Read(ctx, from, to, func(m *kafka.Fetched) bool {
		switch {
		case tableevent.Is(m):
			if e, err := tableevent.Decode(m); err == nil && e.Rename != nil {
				gap = gapRename
			}
		case pl.gets(m) && len(rowchange.Split(*m)) > 1: // ids count only the selected rows
			gap = gapIDs
		}
		return gap != gapRename
	})
	if err != nil {
		return gapUnchecked
	}
	return gap
}
