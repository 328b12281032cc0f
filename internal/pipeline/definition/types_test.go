package definition

import (
	"regexp"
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
	for i, r := range TypeRules(types) {
		if r.Key != want[i] {
			t.Errorf("rule %d is %s, want %s", i, r.Key, want[i])
		}
	}
}
