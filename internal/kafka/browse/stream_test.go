package browse

import (
	"testing"

	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

func TestStreamMessages(t *testing.T) {
	v, err := NewViewer(convert.Config{Key: convert.JSON, Value: convert.CanalJSON})
	if err != nil {
		t.Fatal(err)
	}
	label := tableevent.Label{Topic: "p.shop.orders", Table: "shop.orders"}
	m := kafka.Fetched{Key: []byte(`{"id":17}`), Headers: []kafka.Header{label.Header()}}
	for key, want := range map[string]bool{
		"17": true, "orders:17": true, "shop.orders:17": true, "orders:18": false, "ders:17": false, "items:17": false,
	} {
		if got := v.ByKey(key)(&m); got != want {
			t.Errorf("key %s matches: %v", key, got)
		}
	}
	mark := v.View(&kafka.Fetched{Headers: tableevent.Commit("s").Headers})
	if len(mark.Rows) != 1 || mark.Rows[0].Fields[0].After.Text != "commit" {
		t.Errorf("a commit mark is shown as %+v", mark)
	}
}
