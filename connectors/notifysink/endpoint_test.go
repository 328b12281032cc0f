package notifysink

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestPipelineTextRepeatsNothing(t *testing.T) {
	t.Parallel()
	v, _ := spec.Parse(configOf("slack", "http://127.0.0.1/", map[string]string{Template: pipelineText}))
	x, problems := compile(v)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	eventOf := func(before, after record.Row) *event {
		r := changeOf(1, before, after)
		change, _ := r.Value.(*record.ChangeEvent)
		return newEvent(&r, change, nil)
	}
	update, deleted := eventOf(row(1, "1", "new"), row(1, "1", "paid")), eventOf(row(2, "1", "new"), nil)
	for want, events := range map[string][]*event{
		"id=1 | status: new → paid ":                                    {update},
		"orders update id=1 | status: new → paid \norders delete id=2 ": {update, deleted},
	} {
		n, err := x.fill(t.Context(), &message{event: events[0], Count: len(events), Events: events})
		if err != nil || n.text != want {
			t.Errorf("%q, %v, want %q", n.text, err, want)
		}
	}
}
