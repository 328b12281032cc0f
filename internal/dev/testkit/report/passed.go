package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// passed returns a line for each package: its name, "complete" or "partial", and a pattern for go test's -skip. The
// pattern matches the tests that passed with all their subtests.
func (s *suite) passed() string {
	var out strings.Builder
	for _, p := range s.ended {
		if p.failed {
			continue // A failure outside the tests must show again.
		}
		if p.cached {
			continue // Go's cache misses changes of the programs that a test starts, such as the Python SDK.
		}
		open := map[*test]bool{} // tests that did not pass, and their ancestors
		for _, t := range p.tests {
			for at := t; at != nil && t.result != "pass"; at = at.parent {
				open[at] = true
			}
		}
		var patterns []string
		for _, t := range p.tests {
			if !open[t] && (t.parent == nil || open[t.parent]) {
				patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(t.name), "/", "$/^")+"$")
			}
		}
		state := "complete"
		if len(open) > 0 {
			state = "partial"
		}
		fmt.Fprintf(&out, "%s\t%s\t%s\n", p.name, state, strings.Join(patterns, "|"))
	}
	return out.String()
}

// needs matches the message of testkit.Integration.
var needs = regexp.MustCompile(`SKIP: needs ([^\n]+)`)

// leftOut counts the skipped tests by the server or program that they need.
func (s *suite) leftOut() string {
	count := map[string]int{}
	for _, p := range s.ended {
		for _, t := range p.tests {
			if t.result != "skip" {
				continue
			}
			reason := "other reasons"
			if m := needs.FindStringSubmatch(strings.Join(t.output, "")); m != nil {
				reason = m[1]
			}
			count[reason]++
		}
	}
	if len(count) == 0 {
		return ""
	}
	parts := slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
	for i, reason := range parts {
		parts[i] = fmt.Sprintf("%s %d", reason, count[reason])
	}
	return "\nskipped tests, by the server or program that they need: " + strings.Join(parts, ", ") + "\n"
}
