package convert

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
)

// The frame of the previous message never changes the result of the next one.
func FuzzCanalFrame(f *testing.F) {
	const update = `{"data":[{"id":"1","v":"7"}],"database":"d","es":5,"gtid":"g:1","id":0,"isDdl":false,` +
		`"mysqlType":{"id":"int","v":"text"},"old":[{"v":"8"}],"pkNames":["id"],"sql":"","sqlType":{"id":4,"v":12},` +
		`"table":"t","ts":6,"type":"UPDATE"}`
	for from, to := range map[string]string{
		`"7"`: `null`, `"text"`: `"int"`, `"t"`: `"u"`, `"d"`: `"e"`, `["id"]`: `["v"]`, `12`: `1111`, `false`: `true`,
		`UPDATE`: `DELETE`, `"g:1"`: ` null `, `"sql":""`: `"data":[{"id":"2"}]`, `{"data"`: `{"added":{"v":"x"},"data"`,
	} {
		other := strings.Replace(update, from, to, 1)
		f.Add([]byte(update), []byte(other))
		f.Add([]byte(other), []byte(update))
	}
	f.Fuzz(func(t *testing.T, previous, next []byte) {
		d, err := NewDecoder(Config{})
		if err != nil {
			t.Fatal(err)
		}
		d.learn(previous)
		d.learn(next)
		want, _ := d.canalKnown(nil, record.Record{}, next)
		if len(want) > 0 && len(next) < 500 && !d.readFramed(&canalRead{}, "", next) &&
			strings.Count(string(next), `"data"`) == 1 {
			t.Error("a message does not match its own frame")
		}
		d.canalKnown(nil, record.Record{}, previous)
		got, _ := d.canalKnown(nil, record.Record{}, next)
		if len(got)+len(want) == 0 {
			return
		}
		if diff := cmp.Diff(want, got, cmp.Comparer(record.Datum.Equal)); diff != "" {
			t.Errorf("-without +with a frame:\n%s", diff)
		}
	})
}
