package convert

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A record that holds ten times as much costs about ten times as much to read, and one that is nested without end is
// an error.
func TestReadingGrowsWithTheRecord(t *testing.T) {
	row := `{"id":"1","text":"x","n":"1.5"},`
	for name, build := range map[string]func(n int) (Config, string){
		"rows": func(n int) (Config, string) {
			return Config{}, `{"data":[` + strings.TrimSuffix(strings.Repeat(row, n), ",") +
				`],"database":"d","table":"t","type":"INSERT","pkNames":["id"],"mysqlType":{"id":"int","text":"text","n":"decimal(5,1)"},"old":null}`
		},
		"columns": func(n int) (Config, string) {
			var data, types strings.Builder
			for i := range n {
				fmt.Fprintf(&data, `"c%d":"1",`, i)
				fmt.Fprintf(&types, `"c%d":"int",`, i)
			}
			return Config{}, `{"data":[{` + data.String() +
				`"id":"1"}],"database":"d","table":"t","type":"INSERT","pkNames":["id"],"mysqlType":{` + types.String() +
				`"id":"int"},"old":null}`
		},
		"members": func(n int) (Config, string) {
			var b strings.Builder
			for i := range n {
				fmt.Fprintf(&b, `"c%d":[1,{"a":"b"}],`, i)
			}
			return Config{Value: JSON}, `{` + b.String() + `"id":1}`
		},
	} {
		testkit.Proportional(t, name, 1000, func(n int) {
			c, text := build(n)
			d, err := NewDecoder(c)
			if err == nil {
				_, err = d.Decode(nil, kafka.Fetched{Value: []byte(text)})
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		})
	}
	for _, c := range []Config{{}, {Value: JSON}} {
		d, err := NewDecoder(c)
		if err != nil {
			t.Fatal(err)
		}
		deep := strings.Repeat(`{"data":[`, 50_000)
		if _, err := d.Decode(nil, kafka.Fetched{Value: []byte(deep)}); err == nil {
			t.Error("a value without an end was read")
		}
		closed := strings.Repeat(`[`, 20_000) + strings.Repeat(`]`, 20_000)
		if _, err := d.Decode(nil, kafka.Fetched{Value: []byte(`{"a":` + closed + `}`)}); err == nil {
			t.Error("a value of 20,000 levels was read")
		}
	}
}
