package pipeline

import (
	"regexp"
	"strings"
	"testing"
)

func TestTypeKeysMatchSourceTypes(t *testing.T) {
	for _, c := range []struct {
		key, sourceType string
		want            bool
	}{
		{"tinyint(1)", "tinyint(1)", true},
		{"tinyint(1)", "tinyint(4)", false},
		{"INT", "int(11)", true},
		{"int", "int(10) unsigned", false},
		{"int unsigned", "int(10) unsigned", true},
		{"varchar", "character varying(20)", true},
		{"varchar", "character varying(20)[]", false},
		{"varchar[]", "character varying(20)[]", true},
		{"decimal(10, 2)", "numeric(10,2)", true},
		{"timestamptz", "timestamp(3) with time zone", true},
		{"citext", "public.citext", true},
		{"text", "public.citext", false},
	} {
		if got := regexp.MustCompile("^" + typeExpression(c.key) + "$").MatchString(c.sourceType); got != c.want {
			t.Errorf("%q matches %q: %v", c.key, c.sourceType, got)
		}
	}
}

func TestSpecificTypesComeFirst(t *testing.T) {
	want := []string{"a.id", "orders.*_at", "*.*_at", "tinyint(1)", "tinyint"}
	types := map[string]string{}
	for _, key := range want {
		types[key] = "text"
	}
	for i, r := range typeRules(types) {
		if r.key != want[i] {
			t.Errorf("rule %d is %s, want %s", i, r.key, want[i])
		}
	}
}

func TestChoicesLoadOnlyTheirTables(t *testing.T) {
	file := func(fields string) string {
		return "{pipeline: p, sources: [{url: 'mysql://u@db/shop'}], " +
			"targets: [{url: 'clickhouse://dw/copy', " + fields + "}]}"
	}
	const kept = "types: {a.x: String}, layout: {b: {order_by: [x]}"
	for fields, want := range map[string]string{
		kept + ", c: {partition_by: x}}":                 "load target[c]",
		"layout: {b: {order_by: [x]}}":                   "load target[a]",
		"types: {a.x: UUID}":                             "load target[b a]",
		strings.Replace(kept, "a.x", "tinyint", 1) + "}": "load target[a *]",
	} {
		if got := workFor(t, healing(t, file(kept+"}")), mustParse(t, file(fields))); got != want {
			t.Errorf("%s: got %q, want %q", fields, got, want)
		}
	}
}

func TestPlanShowsTextOfFilesAsText(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{"file:///in/*.csv": "text", "mysql://u@db/shop": "longtext"} {
		if got := expanded(t, mustParse(t, withSource(url))).Members[0].shownType("longtext"); got != want {
			t.Errorf("%s: got %s, want %s", url, got, want)
		}
	}
}
