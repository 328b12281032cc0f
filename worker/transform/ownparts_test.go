package transform

import (
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

func TestOwnPartsOfFunction(t *testing.T) {
	key, value := []byte(`{"id":1}`), []byte(`{"data":[{"id":"1"}],"pkNames":["id"]}`)
	for _, c := range []struct {
		made           *transformv1.OutputRecord
		message, topic bool
	}{
		{&transformv1.OutputRecord{Key: key, Value: value}, false, false},
		{&transformv1.OutputRecord{Value: value, Topic: "db.shop.renamed"}, false, false},
		{&transformv1.OutputRecord{Key: key, Value: value, Topic: "db.events.cart"}, false, true},
		{&transformv1.OutputRecord{Key: []byte(`{"id":"1"}`), Value: value}, true, false},
		{&transformv1.OutputRecord{Key: key, Value: []byte(`{"id":7}`)}, true, false},
		{&transformv1.OutputRecord{Key: key}, true, false},
	} {
		for _, inStream := range []bool{true, false} {
			in := []kafka.Fetched{{Topic: "db.shop.outbox", Key: key, Value: value, Unwrapped: inStream}}
			s := &session{opts: &Options{}}
			got, err := s.readRecords(in, &transformv1.BatchResult{Results: []*transformv1.Result{
				{Action: transformv1.Action_ACTION_REPLACE, Records: []*transformv1.OutputRecord{c.made}},
			}})
			if err != nil {
				t.Fatal(err)
			}
			headers := got.outcomes[0].Records[0].Headers
			for header, want := range map[string]bool{
				tableevent.OwnMessageHeader: c.message, tableevent.OwnTopicHeader: c.topic,
			} {
				if tableevent.Has(headers, header) != (want && inStream) {
					t.Errorf("%v, in a stream: %t, has the headers %s", c.made, inStream, headers)
				}
			}
		}
	}
}
