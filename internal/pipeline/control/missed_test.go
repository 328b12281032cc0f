package control

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func feed(s *story)       { s.policy.Kind, s.policy.Repairs, s.policy.HasLog = EventFeed, false, true }
func closesGap(s *story)  { s.facts.Gap = Gap{} }
func nextSource(s *story) { s.facts.Connectors.Source += "2" }

func rescued(s *story) { s.facts.Rescued = true }

func sinkMisses(text string) act { return func(s *story) { s.facts.MissedReports = text } }

func TestFeedAsksAboutMissedEvents(t *testing.T) {
	t.Parallel()
	const none, asks, waits, sends = "none", "asks", "waits", "sends"
	afterLoss := func(more ...act) []act { return append([]act{lostLog, served, closesGap}, more...) }
	for name, c := range map[string]struct {
		acts []act
		want string
	}{
		"lost log":               {afterLoss(due), asks},
		"another target's gap":   {[]act{gap(false)}, none},
		"accepted":               {afterLoss(user(AcceptMissed)), none},
		"a copy's answer":        {afterLoss(user(Confirm), user(Keep)), asks},
		"a user's reload":        {afterLoss(user(ReloadTable), served), asks},
		"sent":                   {afterLoss(user(SendMissed)), sends},
		"arrived":                {afterLoss(user(SendMissed), served), none},
		"copies are repaired":    {[]act{lostLog, served, user(SendMissed)}, waits},
		"second loss":            {afterLoss(user(SendMissed), lostLog, served), asks},
		"accepted while sending": {afterLoss(user(SendMissed), user(AcceptMissed)), none},
		"report of the sink":     {[]act{sinkMisses("a")}, asks},
		"the same report":        {[]act{sinkMisses("a"), user(AcceptMissed), sinkMisses(""), sinkMisses("a")}, none},
		"a further report":       {[]act{sinkMisses("a"), user(AcceptMissed), sinkMisses("a\nb")}, asks},
		"report of the lost log": {[]act{lostLog, user(AcceptMissed), both(sinkMisses("a"), served), closesGap}, none},
		"dropped table":          {afterLoss(table(Unlisted)), asks},
		"new source":             {[]act{nextSource}, asks},
		"new sink":               {[]act{both(nextSource, replaced)}, none},
		"new sink after a loss":  {[]act{both(rescued, replaced)}, asks},
	} {
		s := newStory()
		s.play(feed)
		s.play(c.acts...)
		got := none
		switch {
		case s.Order.SendsMissed:
			got = sends
		case s.Missed.IsSending:
			got = waits
		case s.Missed.IsOpen():
			got = asks
		}
		arrival := Barrier{Level: CopiesRight}.Check(nil, map[ID]Copy{{Table: "t"}: s.Copy})
		if got != c.want || arrival.Passed() != (got == none) {
			t.Errorf("%s: the feed %s, want %s; the wait is at %v", name, got, c.want, arrival.Pending)
		}
	}
}

func TestReplacementHasTheDifferencesOfARepair(t *testing.T) {
	t.Parallel()
	names := func(extra int, keys ...string) act {
		return both(finds(int64(len(keys)-extra), int64(extra), 0), func(s *story) {
			s.facts.Outcome.Keys = &connectors.RepairRequest{Columns: []string{"id"}, Deletes: extra}
			for _, key := range keys {
				s.facts.Outcome.Keys.Keys = append(s.facts.Outcome.Keys.Keys, [][]byte{[]byte(key)})
			}
		})
	}
	for name, c := range map[string]struct {
		acts []act
		room int
		want string
	}{
		"equal":        {[]act{equal}, 100, "[] 0 false"},
		"two rounds":   {[]act{names(1, "9", "1", "2"), names(1, "2", "1"), equal}, 100, "[[9] [2] [1]] 2 false"},
		"unfinished":   {[]act{names(1, "9", "1")}, 100, "[[9]] 1 true"},
		"without keys": {[]act{finds(1, 0, 0), equal}, 100, "[] 0 true"},
		"reloaded":     {[]act{names(1, "9", "1"), reloaded, equal}, 100, "[[9]] 1 true"},
		"no room":      {[]act{names(1, "9", "1"), equal}, 10, "[[9]] 1 true"},
	} {
		s := newStory()
		s.play(lostLog)
		var d Differences
		for _, act := range c.acts {
			before := s.Copy
			s.play(act)
			d = d.After(Transition{Before: before, After: s.Copy, Outcome: s.facts.Outcome}, c.room)
		}
		r := ReplacementFor(ID{Target: "feed", Table: "t"}, Missed{Gap: s.Gap}, map[ID]Differences{{Table: "t"}: d})
		var rows connectors.RepairRequest
		if r.Rows != nil {
			rows = *r.Rows
		}
		if got := fmt.Sprintf("%s %d %v", rows.Keys, rows.Deletes, r.IsWhole); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
