package pipeline

import (
	"context"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

func (*memoryCluster) TopicRange(context.Context, string) (first, end int64, err error) {
	return 0, 7, nil
}

func TestErasLastAsLongAsTheirRecords(t *testing.T) {
	t.Parallel()
	file := func(column, fields string) string {
		return eventFile("[]", `[{mapping: 'row.without("`+column+`")'}]`, "shop,", "shop"+fields+",")
	}
	p := healing(t, eventFile())
	for i, edit := range []struct {
		file string
		// kept is zero for an edit that needs no stop.
		kept topicRange
		eras int
	}{
		{file("x", ""), topicRange{0, 10}, 1},
		{file("x", ", retention: 2h"), topicRange{}, 1},
		{file("x", ", protect: [a.y]"), topicRange{9, 20}, 2},
		{file("z", ", protect: [a.y]"), topicRange{10, 30}, 2},
		{file("x", ", protect: [a.y]"), topicRange{40, 40}, 0},
	} {
		c, err := NewService(storedOnly{stored: p}).prepare(t.Context(), mustParse(t, edit.file))
		if err != nil || c.needsStop() != (edit.kept.end > 0) {
			t.Fatalf("edit %d: %v, or its stop is wrong", i, err)
		}
		topic, ranges := p.End("source").Topic(), map[string]topicRange{}
		if c.needsStop() {
			ranges[topic] = edit.kept
		}
		c.next.Members, _ = withEras(p, c.next, ranges, nil, func(Member) bool { return false })
		p = c.next
		sink := p.End("target").Config
		h, err := remask.Decode(sink[config.StreamMasks])
		isPlaced := strings.Contains(sink[config.PlacementLabels], config.MasksLabel)
		if err != nil || len(h[topic].Eras) != edit.eras || isPlaced != (edit.eras > 0) {
			t.Errorf("edit %d gives %v, %v", i, sink, err)
		}
	}
}
