package mapping

import (
	"testing"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

func TestContextInExpressions(t *testing.T) {
	const given = `{"user":"batch","job":{"id":7},"dry":true}`
	for _, c := range []struct {
		text          string
		with, without bool
	}{
		{`context.user != 'batch'`, false, true},
		{`context['user'] == 'batch' && transaction == '17'`, true, false},
		{`context.job.id > 5`, true, false},
		{`context.other.id == null`, true, true},
		{`has(context.user)`, true, false},
		{`has(context.job.id)`, true, false},
		{`'user' in context`, true, false},
		{`!(context.user in ['batch', 'cron'])`, false, true},
		{`context.?user.orValue('nobody') == 'nobody'`, false, true},
		{`context.dry`, true, false},
	} {
		when, err := CompileWhen(c.text)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		filter, err := Compile(c.text, whenCostMax)
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		if !filter.UsesContext() || IsDeterministic(c.text) {
			t.Errorf("%s does not count as a reader of the context", c.text)
		}
		for context, want := range map[string]bool{given: c.with, "": c.without} {
			got, err := when.Selects(t.Context(), &WhenInput{Transaction: "17", Context: []byte(context)})
			if err != nil || got != want {
				t.Errorf("when %s with %q: %v, %v", c.text, context, got, err)
			}
			action, _, err := filter.ApplyRow(t.Context(), &Change{Transaction: "17", Context: []byte(context)})
			if err != nil || (action == Keep) != want {
				t.Errorf("mapping %s with %q: %v, %v", c.text, context, action, err)
			}
		}
	}
	for _, text := range []string{`row.context == 'context'`, `row.tags.exists(context, context == 'a')`} {
		if exprcolumns.Analyze(text).Uses("context") || !IsDeterministic(text) {
			t.Errorf("%s counts as a reader of the context", text)
		}
	}
}
