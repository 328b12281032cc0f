package smt

import (
	"fmt"
	"strings"
	"testing"
)

// The time to read a config grows with its size, and an alias that is there many times is one problem.
func TestAliases(t *testing.T) {
	t.Parallel()
	given := map[string]string{Transforms: strings.Repeat("a,", 100_000) + "a", "transforms.a.type": "Filter"}
	if p := Check(given, false); len(p) != 1 || !strings.HasSuffix(p[0].Message, "Duplicate alias provided: a") ||
		len(p[0].Message) > 2000 {
		t.Errorf("%d problems", len(p))
	}
	if n := len(SpecOf(given).Keys()); n == 0 || n > 10 {
		t.Errorf("%d keys of one transform", n)
	}
	given = map[string]string{
		Transforms:                   "a, a.b",
		"transforms.a.type":          "Filter",
		"transforms.a.b.type":        "RegexRouter",
		"transforms.a.b.regex":       "x",
		"transforms.a.b.replacement": "y",
		"transforms.c.type":          "Filter",
	}
	var keys []string
	for _, p := range Check(given, false) {
		keys = append(keys, p.Key)
	}
	if got := fmt.Sprint(keys); !strings.HasPrefix(got, "[transforms.c.type ") {
		t.Errorf("problems of %s", got)
	}
}
