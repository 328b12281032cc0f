package watch

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestSourceKnowsTheRoutesToAllSinks(t *testing.T) {
	t.Parallel()
	reviser := revision.NewReviser(fixture.StoredOnly{Pipeline: &stored.Pipeline{}})
	c, err := reviser.Prepare(t.Context(), fixture.Parse(t, `{pipeline: p,
		sources: [{url: "postgres://u@a/b"}], targets: [
		{name: plain, url: "postgres://u@c/d"},
		{name: blocks, url: "clickhouse://u@c/d", for: analytics},
		{name: files, url: "file:///archive"},
		{name: summed, url: "postgres://u@c/e", steps: [{sum: {table: orders, by: [customer], into: totals}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	members := WithReaders(c.Next)
	if c.Next.Members[0].Config[config.StreamReaders] != "" {
		t.Error("WithReaders must return changed copies")
	}
	p := &stored.Pipeline{Spec: c.Next.Spec, Members: members}
	source, got := p.With(api.RoleSource)[0], []string{}
	for text := range strings.SplitSeq(source.Config[config.StreamReaders], ",") {
		route, err := pacing.ParseRoute(source.Topic(), text)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprint(p.Member(route.Sink()).Part, " ", len(route.Hops), " ", route.Floor))
	}
	want := fmt.Sprintf("plain 1 0, blocks 1 %d, files 1 %d, summed 2 0", lingerLead, int64(math.MaxInt64))
	if strings.Join(got, ", ") != want {
		t.Errorf("routes: %q, want %s", got, want)
	}
	if !reflect.DeepEqual(WithReaders(p), members) {
		t.Error("a second call changes the config again")
	}
}

func TestLoadsForTargetsOfEventsGoByKey(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{
		`{url: "postgres://u@c/d"}`:                       "",
		`{url: "https://api/hook", origins: [log]}`:       "",
		`{url: "https://api/hook", origins: [load, log]}`: "key",
	} {
		spec := fixture.Parse(t, `{pipeline: p, sources: [{url: "postgres://u@a/b"}], targets: [`+target+`]}`)
		c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: &stored.Pipeline{}}).Prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		if members := WithReaders(c.Next); members[0].Config[keyReadOrder] != want {
			t.Errorf("%s: the order is %q, want %q", target, members[0].Config[keyReadOrder], want)
		}
	}
}
