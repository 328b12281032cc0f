package remask

import (
	"reflect"
	"slices"
	"strings"
)

// Gaps has the effects of an edit that a Masker cannot bring to earlier records.
type Gaps struct {
	// Unknown has the labels of the steps that may hide other values than before, which nobody can tell:
	// new functions, and the functions and sums whose input has changed.
	Unknown []string
	// Filters is true if a new step may drop rows.
	Filters bool
	// Loosens is true if earlier records have a mask that the edit removes. A later step could repeat it.
	Loosens bool
	// Moves is true if it Loosens, and a later step is new. That step may be the same mask.
	Moves bool
}

// GapsOf compares the policies before and after an edit.
func GapsOf(old, now Policy) (gaps Gaps) {
	var changed []*Step
	var edited []string
	for _, r := range routeOf(&now).steps() {
		isNew := !hasStep(old.Steps, r.step)
		followsChange := slices.ContainsFunc(changed, r.step.mayShareTables)
		if r.isOpaque() && (isNew || followsChange) || r.step.Sum != nil && followsChange {
			gaps.Unknown = append(gaps.Unknown, r.step.Label)
		}
		if r.mapping != nil {
			gaps.Filters = gaps.Filters || isNew && r.mapping.filters
			edited = append(edited, r.mapping.named...)
		}
		if isNew && (r.mapping == nil || r.mapping.rows != nil || r.mapping.isOpaque) {
			changed = append(changed, r.step)
		}
	}
	isUnedited := func(name string) bool { return !slices.Contains(edited, name) }
	for _, r := range routeOf(&old).steps() {
		if !hasStep(now.Steps, r.step) {
			gaps.Loosens = gaps.Loosens || r.isOpaque() || r.mapping != nil && slices.ContainsFunc(r.mapping.named, isUnedited)
		}
	}
	isNew := func(step Step) bool { return !hasStep(old.Later, &step) }
	gaps.Moves = gaps.Loosens && slices.ContainsFunc(now.Later, isNew)
	return gaps
}

// steps returns the routes to each step, in order.
func (r *route) steps() []*route {
	if r.step == nil {
		return nil
	}
	return append(r.before.steps(), r)
}

// hasStep reports whether a list has a step for at least the same tables.
func hasStep(list []Step, s *Step) bool {
	return slices.ContainsFunc(list, func(other Step) bool {
		isUnlisted := func(pattern string) bool { return !slices.Contains(other.Tables, pattern) }
		covers := len(other.Tables) == 0 || len(s.Tables) > 0 && !slices.ContainsFunc(s.Tables, isUnlisted)
		other.Label, other.Tables = s.Label, s.Tables
		return covers && reflect.DeepEqual(other, *s)
	})
}

func (s *Step) mayShareTables(other *Step) bool {
	tables := s.Tables
	if s.Sum != nil {
		tables = []string{s.Sum.Table}
	}
	return len(tables) == 0 || slices.ContainsFunc(tables, func(table string) bool {
		return strings.Contains(table, "*") || other.applies(table)
	})
}
