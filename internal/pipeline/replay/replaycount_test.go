package replay

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/kafka"
)

func TestReplayCountsAfterTheCondition(t *testing.T) {
	t.Parallel()
	m := kafka.Fetched{Topic: "source.shop.t", Value: []byte(`{"data":[{"id":"1"},{"id":"2"},{"id":"3"}],` +
		`"database":"shop","table":"t","type":"INSERT","isDdl":false,"es":1,"ts":1,"id":0,"old":null,"sql":"",` +
		`"pkNames":["id"],"mysqlType":{"id":"int"},"sqlType":{"id":4}}`)}
	for keys, want := range map[string]string{
		"origins: [log]":     "3 changes",
		"when: 'row.id > 2'": "1 change",
		"when: 'row.x > 2'":  "3 changes, before its condition",
		"when: 'row.id > 2', steps: [{mapping: 'row.id > 0'}]": "3 changes, before its condition and steps",
	} {
		p := fixture.Healing(t, fmt.Sprintf(`{pipeline: p, sources: [{url: 'mysql://u@db/shop'}], targets: [{function: f, %s}]}`,
			keys))
		target := fixture.Define(t, p.Spec).Targets[0]
		pl := replayPlanner{counter: newChangeCounter(p, target)}
		pl.changes = pl.counter.count(t.Context(), &m)
		if got := pl.describeCount(target); got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}
