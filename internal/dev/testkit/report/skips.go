package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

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
