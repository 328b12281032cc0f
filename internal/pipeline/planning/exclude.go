package planning

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

// A misspelled pattern in exclude lets the intended table through. But a pattern may also name a
// table that does not exist yet, so the plan refuses only a likely typing error.

// checkExcludedTables reports the patterns of exclude that leave out nothing.
func (s *Planner) checkExcludedTables(ctx context.Context, p *planRun) {
	var added []string
	for _, pattern := range p.Spec.Exclude {
		if !slices.Contains(p.Old.Spec.Exclude, pattern) || p.HasOtherSources() {
			added = append(added, pattern)
		}
	}
	unmatched := s.unmatchedPatterns(ctx, *p.Blueprint, added)
	for i, pattern := range p.Spec.Exclude {
		if !slices.Contains(unmatched, pattern) {
			p.checkExcludedCase(pattern)
			continue
		}
		severity, f := judgeUnmatchedExclusion(pattern, p.out.Tables)
		p.add(severity, "exclude", f)
		p.out.Problems[len(p.out.Problems)-1].Field = definition.Item("exclude", i)
	}
}

// unmatchedPatterns returns the patterns that match no table of any source. It needs a survey of its
// own, because the plan's survey omits excluded tables. It returns nil if a source cannot answer:
// users often exclude a table because the source cannot read it.
func (s *Planner) unmatchedPatterns(ctx context.Context, probe expansion.Blueprint, patterns []string) []string {
	if len(patterns) == 0 {
		return nil
	}
	probe.Spec.Tables, probe.Spec.Exclude = patterns, nil
	var tables []string
	for _, m := range probe.Expand(expansion.NewLayout(s.cluster.TopicPrefix(), "")) {
		if m.Role != api.RoleSource {
			continue
		}
		var survey *connectors.Survey
		err := m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) (err error) {
			if surveyor, ok := plugin.NewSource().(connectors.Surveyor); ok {
				survey, err = surveyor.Survey(ctx, resolved)
			}
			return err
		})
		if err != nil || survey == nil {
			return nil
		}
		for _, t := range survey.Tables {
			tables = append(tables, t.Table.Database+"."+t.Table.Name)
		}
		for _, f := range slices.Concat(survey.Findings, survey.Notes) {
			tables = append(tables, f.Table) // a table that cannot be captured appears only here
		}
	}
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		return slices.ContainsFunc(tables, definition.Matcher(pattern))
	})
}

// judgeUnmatchedExclusion returns the finding for a new pattern of exclude that matches no table.
func judgeUnmatchedExclusion(pattern string, copied []api.PlannedTable) (severity string, f connectors.Finding) {
	f = connectors.Finding{
		Code: connectors.CodeNoMatch, Fix: "Check its spelling and case, unless the table will be created later.",
		Message: fmt.Sprintf("No table matches %q, so it leaves out nothing yet.", pattern),
	}
	hasWildcard := strings.Contains(strings.ReplaceAll(pattern, "[*]", ""), "*")
	for _, t := range copied {
		name, widened := t.Table, strings.Replace(pattern, ".", "*.", 1)
		if !strings.Contains(pattern, ".") {
			_, name, _ = strings.Cut(t.Table, ".")
			widened = "*." + pattern
		}
		if !hasWildcard && isTypingError(pattern, definition.Literal(name)) {
			f.Message = fmt.Sprintf("No table matches %q, and %s would be copied. Did you mean %s?",
				pattern, t.Table, name)
			f.Fix = fmt.Sprintf("Correct the name. For a table that will be created later, write %q.", widened)
			return api.SeverityError, f
		}
		if definition.Matcher(strings.ToLower(pattern))(strings.ToLower(t.Table)) {
			f.Message = fmt.Sprintf("%s is copied, because %q differs in case.", t.Table, pattern)
		}
	}
	return api.SeverityWarning, f
}

// isTypingError reports whether two names differ only in case, and in one character or the order of
// two neighbours. configdef.Nearest is too wide for a refusal: it finds orders for orders_old.
// Another digit, or an underscore at the beginning or end, usually means another table.
func isTypingError(written, existing string) bool {
	written, existing = strings.ToLower(written), strings.ToLower(existing)
	if written == existing {
		return true
	}
	const lengthMin = 4 // shorter names are all near each other
	a, b := []rune(written), []rune(existing)
	tableOf := func(name string) string { return name[strings.IndexByte(name, '.')+1:] }
	isMarked := strings.Trim(tableOf(written), "_") == strings.Trim(tableOf(existing), "_") &&
		tableOf(written) != tableOf(existing)
	if isMarked || len([]rune(tableOf(existing))) < lengthMin {
		return false
	}
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	if slices.ContainsFunc(slices.Concat(a, b), unicode.IsDigit) {
		return false
	}
	isSwap := len(a) == 2 && slices.Equal(b, []rune{a[1], a[0]})
	return isSwap || len(a) <= 1 && len(b) <= 1
}

// checkExcludedCase reports tables that are copied only because a pattern of exclude has another case.
func (p *planRun) checkExcludedCase(pattern string) {
	matches := definition.Matcher(strings.ToLower(pattern))
	for _, t := range p.out.Tables {
		if matches(strings.ToLower(t.Table)) {
			p.add(api.SeverityWarning, "exclude", connectors.Finding{
				Code:  connectors.CodeNoMatch,
				Table: t.Table, Message: fmt.Sprintf("%s is copied, because %q differs in case.", t.Table, pattern),
			})
		}
	}
}
