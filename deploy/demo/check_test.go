package main

import (
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

func TestCheckEventsFindsEachFault(t *testing.T) {
	history := map[uint64][]shop.Made{7: {
		{ID: 7, Op: shop.Insert, Seq: 1, At: 1},
		{ID: 7, Op: shop.Update, Seq: 2, At: 2},
		{ID: 7, Op: shop.Delete, Seq: 2, At: 3},
	}}
	updated, deleted := event{order: 7, seq: 2}, event{order: 7, deleted: true}
	if err := checkEvents("the target", history, 1, []event{updated, deleted}); err != nil {
		t.Fatal(err)
	}
	for fault, events := range map[string][]event{
		"missing order":   nil,
		"missing change":  {deleted},
		"repeated change": {updated, updated, deleted},
		"swapped changes": {deleted, updated},
		"extra order":     {updated, deleted, {order: 8, seq: 4}},
		"address":         {{order: 7, seq: 2, message: "user1@example.com"}, deleted},
		"phone number":    {{order: 7, seq: 2, message: "+49 170 1234567"}, deleted},
	} {
		if checkEvents("the target", history, 1, events) == nil {
			t.Errorf("the check overlooks the %s", fault)
		}
	}
}
