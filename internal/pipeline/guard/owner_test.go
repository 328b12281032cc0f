package guard

import "testing"

func TestWhoMayWrite(t *testing.T) {
	first, other := Claim{Pipeline: "a", Connector: "a.1"}, Claim{Pipeline: "b", Connector: "b.1"}
	owned, _ := Decide(Owner{}, first, true)
	cutting, _ := owned.CutOver(first, CuttingOver)
	handed, _ := cutting.CutOver(first, HandedOver)
	repeated, _ := handed.CutOver(first, CuttingOver)
	claims := []Claim{
		first, {Pipeline: "a", Connector: "a.2"}, other, {Pipeline: "b", Replaces: true}, {Pipeline: "b", Merges: true},
	}
	// The texts have a y for each allowed claim.
	for name, c := range map[string]struct {
		record            Owner
		existing, dropped string
	}{
		"none":                   {Owner{}, "yyyyy", "yyyyy"},
		"owned":                  {owned, "yy---", "yyyyy"},
		"released":               {owned.Release("a"), "yy-y-", "yyyyy"},
		"another is deleted":     {owned.Release("b"), "yy---", "yyyyy"},
		"shared":                 {Inherit(Claim{Pipeline: "a", Merges: true}), "yy--y", "yyyyy"},
		"cutting over":           {cutting, "y----", "yyyyy"},
		"handed over":            {handed, "-----", "-yyyy"},
		"repeated cut-over":      {repeated, "-----", "-yyyy"},
		"deleted after cut-over": {handed.Release("a"), "-----", "-yyyy"},
	} {
		for exists, want := range map[bool]string{true: c.existing, false: c.dropped} {
			for i, claim := range claims {
				next, allowed := Decide(c.record, claim, exists)
				if allowed != (want[i] == 'y') || !allowed && next != c.record {
					t.Errorf("%s, exists %t: %+v gets %+v, %t", name, exists, claim, next, allowed)
				}
			}
		}
	}
	if _, allowed := owned.CutOver(other, HandedOver); allowed {
		t.Error("a pipeline has handed over another one's table")
	}
}

func TestTakeOverWorksOnce(t *testing.T) {
	claims := []Claim{{Pipeline: "a", Connector: "a.1"}, {Pipeline: "b", Connector: "b.1"}}
	record, _ := Decide(Owner{}, claims[1], true)
	for round := range 6 {
		c := &claims[round%2]
		if _, allowed := Decide(record, *c, true); allowed {
			t.Fatalf("round %d: the old tokens %q take over %+v", round, c.TakeOver, record)
		}
		c.TakeOver = append(c.TakeOver, record.Token)
		if record, _ = Decide(record, *c, true); record.Pipeline != c.Pipeline {
			t.Fatalf("round %d: the take-over has left %+v", round, record)
		}
	}
	record, _ = record.CutOver(claims[1], HandedOver)
	if _, allowed := Decide(record, claims[1], true); allowed {
		t.Error("an old token undoes a cut-over")
	}
}
