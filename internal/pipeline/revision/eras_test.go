package revision_test

import (
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/remask"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestErasLastAsLongAsTheirRecords(t *testing.T) {
	t.Parallel()
	file := func(column, fields string) string {
		return fixture.EventFile("[]", `[{mapping: 'row.without("`+column+`")'}]`, "shop,", "shop"+fields+",")
	}
	p := fixture.Healing(t, fixture.EventFile())
	for i, edit := range []struct {
		file string
		// kept is zero for an edit that needs no stop.
		kept revision.TopicRange
		eras int
	}{
		{file("x", ""), revision.TopicRange{0, 10}, 1},
		{file("x", ", retention: 2h"), revision.TopicRange{}, 1},
		{file("x", ", protect: [a.y]"), revision.TopicRange{9, 20}, 2},
		{file("z", ", protect: [a.y]"), revision.TopicRange{10, 30}, 2},
		{file("x", ", protect: [a.y]"), revision.TopicRange{40, 40}, 0},
	} {
		c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: p}).Prepare(t.Context(), fixture.Parse(t, edit.file))
		if err != nil || c.NeedsStop() != (edit.kept.End > 0) {
			t.Fatalf("edit %d: %v, or its stop is wrong", i, err)
		}
		topic, ranges := p.End("source").Topic(), map[string]revision.TopicRange{}
		if c.NeedsStop() {
			ranges[topic] = edit.kept
		}
		c.Next.Members, _ = revision.WithEras(p, c.Next, ranges, nil, func(stored.Member) bool { return false })
		p = c.Next
		sink := p.End("target").Config
		h, err := remask.Decode(sink[config.StreamMasks])
		if err != nil || len(h[topic].Eras) != edit.eras {
			t.Errorf("edit %d gives %v, %v", i, sink, err)
		}
	}
}
