package runner

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
)

func TestDeliveryLogKeepsFailures(t *testing.T) {
	p := NewProgress()
	p.Hide(strings.NewReplacer("token", "***").Replace)
	failure := api.Delivery{Key: "id=1", Outcome: api.DeliveryRejected, Attempts: 2, Answer: "bad token"}
	p.NoteDelivery(failure)
	p.NoteDelivery(failure)
	for i := range 1000 {
		p.NoteDelivery(api.Delivery{Offset: int64(i + 1), Outcome: api.DeliveryAccepted})
	}
	list := p.Deliveries.List()
	if len(list) != smoothDeliveriesMax+1 || list[0].Attempts != 4 || list[0].Answer != "bad ***" {
		t.Errorf("got %d deliveries, first %+v", len(list), list[0])
	}
	p.Discarded("", "id=1", 1)
	if failing := p.Deliveries.Failing(); failing != nil {
		t.Errorf("after the skip, %v fail", failing)
	}
}

func TestDeliveryLogSamples(t *testing.T) {
	var l DeliveryLog
	now := time.Now()
	got := [3]int{l.Sample(1000, now), l.Sample(1000, now), l.Sample(1000, now.Add(time.Second))}
	if got != [3]int{smoothDeliveriesMax, 0, deliveriesPerSecond} {
		t.Errorf("got %v", got)
	}
}
