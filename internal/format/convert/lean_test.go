package convert

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// A lean decoder gives the same rows and errors. It leaves out only keys of change events.
func TestLean(t *testing.T) {
	t.Parallel()
	const update = `{"data":[{"id":"1","v":"1"},{"id":"2","v":"2"},{"id":"3","v":"3"}],"database":"d","table":"t",` +
		`"mysqlType":{"id":"int","v":"int"},"old":[{"v":"7"},{"id":"8"},{"v":"9"}],"pkNames":["id"],"type":"UPDATE"}`
	const key = `{"id":1}`
	for _, c := range []struct {
		key, value string
		keyless    int // records without their key
	}{
		{key, update, 3},
		{`"a text"`, update, 0},
		{`{"id":1`, update, 0},
		{key, strings.Replace(update, `"v":"9"`, `"v":"nine"`, 1), 0},
		{key, strings.Replace(update, "UPDATE", "DELETE", 1), 3},
		{key, `{"id":1,"v":2}`, 0},
		{key, "", 0},
	} {
		m := kafka.Fetched{Topic: "t", Key: []byte(c.key)}
		if c.value != "" {
			m.Value = []byte(c.value)
		}
		decode := func(lean bool) ([]record.Record, error) {
			d, err := NewDecoder(Config{})
			if err != nil {
				t.Fatal(err)
			}
			if lean {
				d.Lean()
			}
			_, _ = d.Decode(nil, kafka.Fetched{Topic: "t", Value: []byte(update)}) // so that it knows the shape
			return d.Decode(nil, m)
		}
		want, errWant := decode(false)
		got, errGot := decode(true)
		if (errWant == nil) != (errGot == nil) || len(want) != len(got) {
			t.Fatalf("%s %s: %d records, %v; lean: %d, %v", c.key, c.value, len(want), errWant, len(got), errGot)
		}
		keyless := 0
		for i := range got {
			if got[i].Key == nil {
				got[i].Key = want[i].Key
				keyless++
			}
		}
		if diff := cmp.Diff(want, got, cmp.Comparer(record.Datum.Equal)); diff != "" {
			t.Errorf("%s %s (-whole +lean):\n%s", c.key, c.value, diff)
		}
		if errGot == nil && keyless != c.keyless {
			t.Errorf("%s %s: %d records lack their key", c.key, c.value, keyless)
		}
	}
}
