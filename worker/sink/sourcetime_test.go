package sink

import (
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

func FuzzSourceTime(f *testing.F) {
	const stamp = 9_000_000
	times := map[string]int64{
		`{"data":[{"a":1,"es":5}],"database":"d","es":7000,"sqlType":{"a":4,"es":4,"z":4}}`: 7000,

		`{"data":[{}],"database":"d","es":0,"id":1}`:       stamp,
		`{"data":[{}],"database":"d","es":9900000,"id":1}`: stamp,
		`{"a":1,"es":5,"b":2}`:                             stamp,
	}
	for value := range times {
		f.Add(value)
	}
	headers := []kafka.Header{tableevent.Label{Topic: "a", Table: "a"}.Header()}
	f.Fuzz(func(t *testing.T, value string) {
		got := oldestTime([]kafka.Fetched{{Value: []byte(value), Headers: headers, TimestampMS: stamp}})
		if want, ok := times[value]; ok && got != want || got <= 0 || got > stamp {
			t.Errorf("%s has the time %d", value, got)
		}
	})
}
