package pipeline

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
	"github.com/millrace/millrace/internal/pipeline/rewind"
)

const (
	replayPlanTime = time.Minute
	// hazardSearchTime limits the reading of the records before an edit. After it, the plan assumes a
	// hazard.
	hazardSearchTime = 10 * time.Second
)

// The reasons why a replay cannot go back further.
const (
	gapDeleted = "Kafka has deleted earlier records, or is about to. The pipeline's retention and the topic's " +
		"retention.ms limit them, and pipeline reload removes them"
	gapJoined   = "the target was added later, or has got new topics"
	gapWhole    = "the target's per or tables were edited later, so earlier transactions may be incomplete"
	gapUpstream = "the pipeline was edited later, and Kafka has the results of its former steps, so a new mask or " +
		"condition would not apply. --across-edits accepts that"
	gapRename = "the target's steps or condition were edited after a rename, so a mask may miss the former name. " +
		"--across-edits accepts that"
	gapUnchecked = "the target's steps or condition were edited later, and the earlier records could not be searched " +
		"for a rename that a mask would miss. --across-edits accepts that"
	gapIDs = "the target's steps or condition were edited later, so rows that share a record may " +
		"get each other's ids. --across-edits accepts that"
)

// replayPlanner finds the start of a replay in each topic.
type replayPlanner struct {
	feed        Feed
	acrossEdits bool
	// gets reports whether a message is of the target's tables and origins.
	gets           func(*kafka.Fetched) bool
	sinceMS, nowMS int64

	// earliestMS is the time since which the replay is complete, and gap the reason if that is after
	// sinceMS.
	earliestMS int64
	gap        string
}

func planReplay(ctx context.Context, c Cluster, p *Pipeline, sink Member, in api.ReplayRequest, since time.Time,
) (*replay, error) {
	ctx, cancel := context.WithTimeout(ctx, replayPlanTime)
	defer cancel()
	d, err := define(p.Spec)
	if err != nil {
		return nil, refuseSpec(err)
	}
	t, now := d.target(sink.Part), time.Now()
	planner := replayPlanner{
		feed: p.feedOf(sink, now), acrossEdits: in.AcrossEdits, gets: t.messageFilter(),
		sinceMS: since.UnixMilli(), earliestMS: since.UnixMilli(), nowMS: now.UnixMilli(),
	}
	r := &replay{Replay: api.Replay{Target: sink.Part, From: offsets{}}, Sink: sink.Name, Until: offsets{}}
	if err := planner.place(ctx, c, p.senders(sink), r); err != nil {
		return nil, fault.New(fault.Unavailable, "Cannot find the start of the replay: %v", err)
	}
	r.SinceUnixMS, r.Records, r.Notes = planner.earliestMS, r.distanceFrom(r.From), p.replayNotes(t, sink)
	if planner.gap != "" {
		r.Gap = fmt.Sprintf("Target %s cannot get all changes since %s: %s. The earliest possible time is %s.",
			sink.Part, rewind.FormatTime(planner.sinceMS), planner.gap, rewind.FormatTime(planner.earliestMS))
	}
	return r, nil
}

func (t target) messageFilter() func(*kafka.Fetched) bool {
	selected := matcher(t.Tables...)
	return func(m *kafka.Fetched) bool {
		label, _ := tableevent.StreamOf(m)
		hasOrigin := t.loads() || slices.Contains(t.origins(), tableevent.OriginOf(m.Headers))
		return hasOrigin && (len(t.Tables) == 0 || selected(label.Table))
	}
}

func (p *Pipeline) replayNotes(t target, sink Member) (notes []string) {
	// The time of the last edit is no proof: a function can get a new version, a transaction can span
	// the edit, and the source's clock can be ahead.
	stored, _ := p.splitRoute(sink)
	for _, step := range stored {
		notes = append(notes, fmt.Sprintf("The replay sends the stored results of %s, which does not run again. "+
			"A mask that it has got since then does not apply.", step.Label))
	}
	if t.Class != "" {
		notes = append(notes, "A plugin that stores offsets in its own system may drop the replayed changes.")
	}
	if sink.State != running {
		notes = append(notes, fmt.Sprintf("The target is paused or stopped, and gets the changes after %s.",
			observation{Pipeline: p}.resumeCommand()))
	}
	return notes
}

// place sets the offsets of a replay.
func (pl *replayPlanner) place(ctx context.Context, c Cluster, senders []Member, r *replay) error {
	admin, err := kafka.NewAdmin(ctx, c.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	committed, err := passedOffsets(ctx, admin, &Pipeline{Members: senders})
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
		r.From[topic], r.Until[topic] = min(start, at), at // a target that lags must skip nothing
		if running := pl.feed.Replay; running != nil {
			r.Until[topic] = max(at, running.Until[topic])
		}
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
	fromMS = max(fromMS, pl.feed.UpstreamMS)
	start, err := stream.StartAt(ctx, fromMS)
	if err != nil || fromMS >= pl.feed.SelectionMS {
		return start, err
	}
	edit, err := stream.StartAt(ctx, pl.feed.SelectionMS)
	if err != nil {
		return 0, err
	}
	if gap := pl.findHazard(ctx, stream, start, edit); gap != "" {
		pl.limit(pl.feed.SelectionMS, gap)
		return edit, nil
	}
	return start, nil
}

// findHazard returns a reason why edited steps must not get earlier messages, or "".
func (pl *replayPlanner) findHazard(ctx context.Context, log rewind.Log, from, to int64) (gap string) {
	ctx, cancel := context.WithTimeout(ctx, hazardSearchTime)
	defer cancel()
	err := log.Read(ctx, from, to, func(m *kafka.Fetched) bool {
		switch {
		case tableevent.Is(m):
			if e, err := tableevent.Decode(m); err == nil && e.Rename != nil {
				gap = gapRename
			}
		case pl.gets(m) && len(rowchange.Split(*m)) > 1: // ids count only the selected rows of a message
			gap = gapIDs
		}
		return gap != gapRename
	})
	if err != nil {
		return gapUnchecked
	}
	return gap
}
