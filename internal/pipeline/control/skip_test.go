package control

import "testing"

func TestCopyAfterSkip(t *testing.T) {
	t.Parallel()
	const compares, asks = "comparing compare", "needs-confirmation unproven"
	skip, partial := user(Skip), verdict(Equal)
	parked := func(is bool) act { return func(s *story) { s.facts.Parked = is } }
	for name, c := range map[string]struct {
		acts []act
		want string
	}{
		"not discarded yet": {[]act{parked(true), skip, due}, "suspect"},
		"discarded":         {[]act{parked(true), skip, parked(false)}, compares},
		"two skips":         {[]act{parked(true), skip, skip, parked(false), equal}, "streaming"},
		"corrected row":     {[]act{skip, equal}, "streaming"},
		"lost change":       {[]act{skip, finds(0, 0, 1)}, "repairing repair"},
		"repairs off":       {[]act{repairsOff, skip, finds(0, 0, 1)}, "differing"},
		"still failing":     {[]act{skip, partial}, asks},
		"not comparable":    {[]act{skip, verdict(Unknown)}, asks},
		"comparisons off":   {[]act{comparesOff, skip}, compares},
		"during a reload":   {[]act{user(ReloadTable), skip, served}, compares},
		"during comparison": {[]act{skip, skip, equal}, compares},
		"events":            {[]act{kind(EventFeed), skip}, "streaming"},
	} {
		s := newStory()
		if s.play(c.acts...); s.String() != c.want {
			t.Errorf("%s: %q, want %q", name, s, c.want)
		}
	}
}
