package pipeline

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"
)

const replayFile = `{pipeline: p, sources: [{name: a, url: 'postgres://u@db/a'}, {name: b, url: 'postgres://u@db/b'}],
	steps: [{mapping: 'row.without("card")'}],
	targets: [{name: hook, function: f, when: 'row.id > 1'}, {name: parks, function: f, on_error: park}]}`

type rewindingCluster struct {
	*memoryCluster
	rewound offsets
}

func (c rewindingCluster) Rewind(_ context.Context, connector string, to offsets) error {
	if c.states[connector] != stopped {
		c.t.Errorf("%s runs while its offsets move", connector)
	}
	return c.write(func() { maps.Copy(c.rewound, to) })
}

func TestAnyLeaderFinishesTheStartOfAReplay(t *testing.T) {
	for writes := 1; writes < 10; writes++ {
		c, p := rewindingCluster{&memoryCluster{t: t, writesLeft: writes}, offsets{}}, healing(t, replayFile)
		for i := range p.Members {
			p.Members[i].State = running
		}
		c.put(p)
		r := &replay{Sink: p.End("parks").Name}
		r.From = offsets{}
		for _, topic := range inputTopics(p.senders(p.End("parks"))...) {
			r.From[topic] = 7
		}
		_ = NewService(c).beginReplay(t.Context(), p, r) // the leader is lost
		c.writesLeft = -1
		if err := NewService(c).FinishChange(t.Context(), "p"); err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(len(c.rewound), len(c.pipeline().replays()), c.pipeline().Changing(), c.states)
		if want := fmt.Sprint(2, 1, false, p.states()); got != want {
			t.Errorf("after %d writes: got %s, want %s", writes, got, want)
		}
	}
}

func TestFeedsFollowEdits(t *testing.T) {
	for _, edit := range [][3]string{
		{"pipeline: p", "pipeline: p, retention: 48h", "0 0 0"},
		{"row.id > 1", "row.id > 2", "0 0 5"},
		{`"card"`, `"phone"`, "0 5 0"},
		{"on_error: park", "on_error: park, when: 'row.id > 3'", "0 0 0"},
		{"db/a", "db/c", "5 0 0"},
	} {
		c, old := &memoryCluster{t: t}, healing(t, replayFile)
		old.Feeds = nextFeeds(nil, old, time.Time{}, nil)
		c.put(old)
		change, err := NewService(c).prepare(t.Context(), mustParse(t, strings.Replace(replayFile, edit[0], edit[1], 1)))
		if err != nil {
			t.Fatal(err)
		}
		feeds := nextFeeds(old, change.next, time.UnixMilli(5), func([]Member) offsets { return nil })
		if f := feeds[change.next.End("hook").Name]; fmt.Sprint(f.JoinedMS, f.UpstreamMS, f.SelectionMS) != edit[2] {
			t.Errorf("%q gives %+v", edit, f)
		}
	}
}

func TestReplayBeginsAtItsTimeUnlessTheSenderLags(t *testing.T) {
	sender := Member{Config: map[string]string{"topics": "a"}}
	r := &replay{Start: offsets{"a": 20}}
	r.From = offsets{"a": 10, "other": 1}
	for committed, want := range map[int64]int64{10: 10, 15: 15, 30: 20} {
		if got := r.startFor(sender, offsets{"a": committed}); len(got) != 1 || got["a"] != want {
			t.Errorf("a sender at %d continues at %v, want %d", committed, got, want)
		}
	}
}
