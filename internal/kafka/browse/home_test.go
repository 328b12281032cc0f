package browse

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// Home names the partition in which a producer has put a key, and none if the topic's records do not tell.
func TestHome(t *testing.T) {
	t.Parallel()
	const row = `{"data":[{"id":"%d"}],"database":"d","table":"t","type":"INSERT","pkNames":["id"],` +
		`"mysqlType":{"id":"int"}}`
	for name, x := range map[string]struct {
		form, value, key string
		partition        int32
		chooses          bool
	}{
		"primary key":       {`{"id":%d}`, row, "17", -1, true},
		"text":              {`%d`, `{"n":%d}`, "17", -1, true},
		"two columns":       {`{"schema":{},"payload":{"a":"x","b":%d}}`, `{"n":%d}`, "x,17", -1, true},
		"another key":       {`{"customer":1%d}`, row, "17", -1, false},
		"own partitioner":   {`{"id":%d}`, row, "17", 1, false},
		"key given as JSON": {`{"id":%d}`, row, `{"id":17}`, -1, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := testkit.Context(t, time.Minute)
			defer cancel()
			k, a, topic := written(ctx, t, 0)
			p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			list := make([]kafka.Message, homeOffsetsMin)
			for i := range list {
				list[i] = kafka.Message{
					Topic: topic, Partition: x.partition, Key: fmt.Appendf(nil, x.form, i), Value: fmt.Appendf(nil, x.value, i),
				}
			}
			view, err := NewViewer(convert.Config{})
			if err := errors.Join(err, p.Send(ctx, list), p.Commit(ctx)); err != nil {
				t.Fatal(err)
			}
			home, err := view.Home(ctx, k, a, topic, x.key)
			if err != nil || x.chooses != (home >= 0) {
				t.Fatalf("partition %d, %v", home, err)
			}
			q := Query{Topic: topic, Partition: home, Limit: 1, Bytes: 1 << 30, Match: view.ByKey(x.key)}
			page, err := Read(ctx, k, a, q)
			if err != nil || len(page.Records) != 1 {
				t.Errorf("partition %d does not have the key: %+v, %v", home, page, err)
			}
		})
	}
}
