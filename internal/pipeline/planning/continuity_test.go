package planning

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// effectsOnEvents describes the ended connectors, the drained targets, their loads, and the plan's problems.
func effectsOnEvents(c *revision.Change) string {
	var effects []string
	for _, m := range c.Replaced().Members {
		effects = append(effects, "end "+strings.TrimSuffix(strings.TrimPrefix(m.Name, "shop."), ".id"))
	}
	for _, name := range c.Switched {
		effects = append(effects, "drain "+name)
	}
	for _, m := range c.Moved {
		effects = append(effects, "move "+m.Part)
	}
	for _, t := range c.Targets {
		if c.LoadsCopy(t, "public.orders") {
			effects = append(effects, "load "+t.Name)
		}
	}
	p := &planRun{Change: c, out: &api.PipelinePlan{}}
	continuityCheck{p}.checkEventGaps()
	for _, problem := range p.out.Problems {
		effects = append(effects, fmt.Sprint(problem.Severity, " ", problem.Part))
	}
	return strings.Join(effects, ", ")
}

func TestEditsKeepThePlaceOfEvents(t *testing.T) {
	t.Parallel()
	const mask = `[{mapping: 'row.without("x")'}]`
	plain := fixture.EventFile()
	target := func(more string) string { return fixture.EventFile("/a'", "/a', "+more) }
	source := func(more string) string { return fixture.EventFile("/shop'", "/shop', "+more) }
	twoSources := source("name: source}, {name: b, url: 'mysql://cdc@127.0.0.1:2/b'")
	for name, c := range map[string][3]string{
		"format":           {plain, target("config: {value.converter: json}"), ""},
		"topics":           {plain, fixture.EventFile("/a", "/b"), "load target"},
		"kind":             {plain, fixture.EventFile("kafka:///", "http://127.0.0.1/"), ""},
		"second target":    {plain, target("name: k}, {name: dw, url: 'mysql://b/b'"), "load dw"},
		"name and topics":  {plain, fixture.EventFile("/a'", "/b', name: k"), "end target, load k, warning target"},
		"own mapping":      {plain, target("steps: " + mask), ""},
		"own function":     {plain, target("steps: [{function: f}]"), "drain target"},
		"other function":   {target("steps: [{function: f}]"), target("name: k, steps: [{function: g}]"), ""},
		"no function":      {target("steps: [{function: f}]"), plain, "end target.step1, drain target"},
		"shared mapping":   {plain, fixture.EventFile("[]", mask), ""},
		"moved mapping":    {target("steps: " + mask), fixture.EventFile("[]", mask), "drain target"},
		"condition":        {plain, target("when: row.y > 1"), ""},
		"mapping and when": {plain, fixture.EventFile("[]", mask, "/a'", "/a', when: row.y > 1"), "drain target"},
		"shard column":     {plain, fixture.EventFile("steps: []", "shard_column: shard"), ""},
		"source's format":  {plain, source("config: {value.converter: json}"), "drain target"},
		"second source":    {plain, twoSources, ""},
		"removed source":   {twoSources, plain, "end b, drain target"},
		"source's server":  {plain, fixture.EventFile(":1", ":3"), "move source"},
		"another database": {plain, fixture.EventFile("/shop", "/other"), "end source, drain target, warning source"},
		"source's name":    {plain, source("name: eu"), "end source, drain target, error eu"},
	} {
		change, err := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, c[0])}).Prepare(t.Context(),
			fixture.Parse(t, c[1]))
		if err != nil {
			t.Fatal(name, err)
		}
		if got := effectsOnEvents(change); got != c[2] {
			t.Errorf("%s: %q, want %q", name, got, c[2])
		}
		// The stored connectors must give the same layout again.
		if work := workFor(t, change.Next, fixture.Parse(t, "{retention: 9h, "+c[1][1:])); work != "" {
			t.Errorf("%s: the next change needs %q", name, work)
		}
	}
}

func TestReloadReplacesOnlyCopiesAndBrokenParts(t *testing.T) {
	t.Parallel()
	file := fixture.EventFile("/a'", "/a', name: k, steps: [{function: f}]}, {name: dw, url: 'mysql://b/b'")
	for broken, want := range map[string]string{
		"":       "end dw, load dw",
		"source": "end source, end k.step1, end dw, drain k, load dw, warning source",
		"k":      "end source, end k.step1, end k, end dw, load k, load dw, warning k",
	} {
		old := fixture.Healing(t, file)
		c := &revision.Change{
			Blueprint: expansion.NewBlueprint(fixture.Define(t, old.Spec)), Old: old, Next: new(*old), Action: api.PlanReload,
			Broken: map[string]bool{broken: true},
		}
		revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Renew(t.Context(), c)
		if got := effectsOnEvents(c); got != want {
			t.Errorf("with %q broken: %q, want %q", broken, got, want)
		}
	}
}

func TestEditedMappingKeepsItsOwnConnector(t *testing.T) {
	t.Parallel()
	file := fixture.EventFile("/a'", `/a', steps: [{mapping: 'row.without("x")', own_connector: true}]`)
	old := fixture.Healing(t, file)
	if !slices.ContainsFunc(old.Members, func(m stored.Member) bool { return m.Name == "shop.target.step1.id" }) {
		t.Fatal("the mapping has no connector")
	}
	if work := workFor(t, old, fixture.Parse(t, strings.Replace(file, `"x"`, `"y"`, 1))); work != "" {
		t.Errorf("the change needs %q", work)
	}
}

// editOf returns the change between two files.
func editOf(t *testing.T, before, after string) *revision.Change {
	t.Helper()
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: fixture.Healing(t, before)}).Prepare(t.Context(),
		fixture.Parse(t, after))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTargetWithoutLoadsAwaitsNone(t *testing.T) {
	t.Parallel()
	c := editOf(t, fixture.EventFile("/a'", "/a', tables: [a]"),
		fixture.EventFile("/a'", "/a', tables: [a, b], origins: [log]"))
	if c.Next.End("target").Config[config.StreamLate] != "" {
		t.Error("the sink would skip the changes of table b until a load")
	}
}

func TestNewStateIsReported(t *testing.T) {
	t.Parallel()
	const join = "[{join: {table: a, with: {b: {table: b, on: b=id, as: object}}}}]"
	for _, file := range []string{fixture.EventFile("[]", join), fixture.EventFile("/a'", "/a', steps: "+join)} {
		for edit, want := range map[[2]string]int{{"b=id", "c=id"}: 1, {"/a'", "/a', when: before.x != row.x"}: 0} {
			c := editOf(t, file, strings.Replace(file, edit[0], edit[1], 1))
			var h incidents.History
			h.AddReplacedSinks(c.Old, time.Now())
			h.AddReplacedSinks(c.Next, time.Now())
			if effects := effectsOnEvents(c); strings.Count(effects, "warning") != want || len(h.Incidents) != want {
				t.Errorf("%q: %q, and the incidents %v", edit, effects, h.Incidents)
			}
		}
	}
}

func TestReceiversKeepTheirSinksWhenNamesAreReused(t *testing.T) {
	t.Parallel()
	file := func(a, b, more string) string {
		return fixture.EventFile("/a'", "/a', name: "+a+"}, {url: 'kafka:///b', name: "+b+more)
	}
	for _, c := range []struct{ a, b, more, effects string }{
		{"two", "one", "", ""},
		{"legacy", "two", "}, {name: one, url: 'kafka:///c'", "load one"},
		{"legacy", "two", "}, {name: one, url: 'mysql://b/b'", "load one"},
	} {
		old, spec := fixture.Healing(t, file("one", "two", "")), fixture.Parse(t, file(c.a, c.b, c.more))
		change, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		var h incidents.History
		h.AddReplacedSinks(old, time.Now())
		h.AddReplacedSinks(change.Next, time.Now())
		keeps := change.Next.End(c.a).Name == old.End("one").Name && change.Next.End(c.b).Name == old.End("two").Name
		if got := effectsOnEvents(change); !keeps || got != c.effects || len(h.Incidents) > 0 {
			t.Errorf("%+v: keeps the sinks: %v, effects %q, incidents %v", c, keeps, got, h.Incidents)
		}
	}
}

func TestMaskBehindStepWithOwnConnector(t *testing.T) {
	t.Parallel()
	file := func(more string) string {
		return fixture.EventFile("/a'", `/a', steps: [{mapping: 'row.without("x")', own_connector: true}`+more+"]")
	}
	old := fixture.Healing(t, file(""))
	masked := fixture.Parse(t, file(`, {mapping: 'row.without("y")'}`))
	c, err := revision.NewReviser(fixture.StoredOnly{Pipeline: old}).Prepare(t.Context(), masked)
	if err != nil {
		t.Fatal(err)
	}
	stored, inSink := c.Next.SplitRoute(c.Next.End("target"))
	if effects := effectsOnEvents(c); effects != "" || len(stored) != 1 || len(inSink) != 1 {
		t.Errorf("effects %q, %d steps before the sink, %d inside", effects, len(stored), len(inSink))
	}
}
