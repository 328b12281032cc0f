package pipeline

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

type rewindingCluster struct {
	*memoryCluster
	rewound stored.Offsets
}

func (c rewindingCluster) Rewind(_ context.Context, connector string, to stored.Offsets) error {
	if c.states[connector] != stored.Stopped {
		c.t.Errorf("%s runs while its offsets move", connector)
	}
	return c.write(func() { maps.Copy(c.rewound, to) })
}

func TestAnyLeaderFinishesTheStartOfAReplay(t *testing.T) {
	for writes := 1; writes < 10; writes++ {
		c, p := rewindingCluster{&memoryCluster{t: t, writesLeft: writes}, stored.Offsets{}},
			fixture.Healing(t, fixture.ReplayFile)
		for i := range p.Members {
			p.Members[i].State = stored.Running
		}
		c.put(p)
		r := &stored.Replay{Sink: p.End("parks").Name}
		r.From = stored.Offsets{}
		for _, topic := range stored.InputTopics(p.Senders(p.End("parks"))...) {
			r.From[topic] = 7
		}
		_ = NewService(c).Replays.BeginReplay(t.Context(), p, r) // the leader is lost
		c.writesLeft = -1
		if err := NewService(c).Rollout.FinishChange(t.Context(), "p"); err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(len(c.rewound), len(c.pipeline().Replays()), c.pipeline().Changing(), c.states)
		if want := fmt.Sprint(2, 1, false, p.States()); got != want {
			t.Errorf("after %d writes: got %s, want %s", writes, got, want)
		}
	}
}

func TestFeedsFollowEdits(t *testing.T) {
	for _, edit := range [][3]string{
		{"pipeline: p", "pipeline: p, retention: 48h", "0 0 0"},
		{"row.id > 1", "row.id > 2", "0 0 5"},
		{`"card"`, `"phone"`, "0 5 0"},
		{"on_error: suspend-row", "on_error: suspend-row, when: 'row.id > 3'", "0 0 0"},
		{"db/a", "db/c", "5 0 0"},
	} {
		c, old := &memoryCluster{t: t}, fixture.Healing(t, fixture.ReplayFile)
		old.Feeds = stored.NextFeeds(nil, old, time.Time{}, nil)
		c.put(old)
		change, err := revision.NewReviser(c).Prepare(t.Context(),
			fixture.Parse(t, strings.Replace(fixture.ReplayFile, edit[0], edit[1], 1)))
		if err != nil {
			t.Fatal(err)
		}
		feeds := stored.NextFeeds(old, change.Next, time.UnixMilli(5), func([]stored.Member) stored.Offsets { return nil })
		if f := feeds[change.Next.End("hook").Name]; fmt.Sprint(f.JoinedMS, f.UpstreamMS, f.SelectionMS) != edit[2] {
			t.Errorf("%q gives %+v", edit, f)
		}
	}
}
