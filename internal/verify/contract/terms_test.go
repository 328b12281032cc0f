package contract

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestMergedTerms(t *testing.T) {
	few := connectors.ReloadRequest{For: "a", Removal: connectors.RemoveFew}
	keep := connectors.ReloadRequest{For: "a", Removal: connectors.RemoveNone}
	for name, c := range map[string]struct {
		terms Terms
		want  string // for the sinks a, b and c; ! marks a user's decision
	}{
		"one limit":              {Terms{}.With(few), "[few][][]"},
		"unknown removal":        {Terms{}.With(connectors.ReloadRequest{Removal: "some"}), "[few][few][few]"},
		"limit after confirm":    {Terms{}.Confirm("a").Limit(), "[!][few][few]"},
		"confirm after keep":     {Terms{}.With(keep).Confirm("a"), "[!][][]"},
		"keep after confirm":     {Terms{}.Confirm("").With(keep), "[none!][!][!]"},
		"lost log after confirm": {Terms{}.With(keep).Confirm("b").AfterLostLog(), "[none!][few][few]"},
		"widened":                {Terms{Asked: "a,b"}.With(few), "[few][][few]"},
		"widened and limited":    {Terms{Asked: "a"}.Limit(), "[few][few][few]"},
	} {
		e, got := connectors.TableEvent{Reload: "r"}, ""
		c.terms.Apply(&e)
		for _, sink := range []string{"a", "b", "c"} {
			removal, byUser := e.RemovalFor(sink)
			got += fmt.Sprintf("[%s%s]", removal, map[bool]string{true: "!"}[byUser])
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
