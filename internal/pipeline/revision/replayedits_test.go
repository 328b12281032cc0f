package revision_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestFeedsNoteEditsThatHideData(t *testing.T) {
	for _, edit := range [][3]string{ // the times of: a refused edit, added tables
		{"tokn", "token", "0 0"},
		{"config: {}", "config: {column.mask.with.3.chars: public.a.card}", "0 0"},
		{"config: {}", "config: {skipped.operations: d}", "5 0"},
		{"config: {}", "config: {connect.timeout.ms: '9000'}", "0 0"},
		{"u@db", "v@standby", "0 0"},
		{"targets: [", "targets: [{name: k, url: 'kafka:///k'}, ", "0 0"},
		{"targets: [", "steps: [{mapping: 'row.id > 1'}], targets: [", "5 0"},
		{"targets: [", "steps: [{function: f}], targets: [", "5 0"},
		{"targets: [", "steps: [{function: f}], protect: [a.card], targets: [", "0 0"},
		{"[id, card]", "[id]", "0 0"},
		{"[id, card]", "[id, card, note]", "0 0"},
		{"[id, card]", "[id, card], public.b: [id]", "0 5"},
		{"[a, b]", "[a]", "0 0"},
		{"tables: [a, b],", "", "0 5"},
	} {
		old, next := fixture.Healing(t, fixture.HidingFile),
			fixture.Healing(t, strings.Replace(fixture.HidingFile, edit[0], edit[1], 1))
		f := stored.NextFeeds(old, next, time.UnixMilli(5),
			func([]stored.Member) stored.Offsets { return nil })[next.End("h").Name]
		if fmt.Sprint(f.UpstreamMS, f.AddedMS) != edit[2] {
			t.Errorf("%q gives %+v", edit, f)
		}
	}
}
