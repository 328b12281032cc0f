package pipelinecheck

import (
	"context"
	"io"
	"reflect"
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

// flaw is a reason why a comparison does not prove a copy equal.
type flaw struct {
	name string
	// result is that of a comparison with only this flaw.
	result string
	add    func(*verify.Report) error
}

var flaws = []flaw{
	{"differing row", api.ProofDifferent, func(r *verify.Report) error {
		r.Changed, r.Differences = 1, []verify.Difference{{Kind: verify.Changed}}
		return nil
	}},
	{"lacking column", api.ProofDifferent, func(r *verify.Report) error {
		r.Lacking, r.Gaps = []string{"a"}, append(r.Gaps, "the copy lacks a")
		return nil
	}},
	{"absent table", api.ProofDifferent, func(*verify.Report) error { return &verify.TableError{Absent: true} }},
	{"unfit table", api.ProofUnknown, func(*verify.Report) error { return &verify.TableError{} }},
	{"failed read", api.ProofUnknown, func(*verify.Report) error { return io.ErrUnexpectedEOF }},
	{"interruption", api.ProofUnknown, func(*verify.Report) error { return context.Canceled }},
	{"no lookup", api.ProofUnknown, func(*verify.Report) error { return contract.NoLookupError("no key") }},
	{"row in transit", api.ProofUnknown, func(r *verify.Report) error { r.Pending = 1; return nil }},
	{"changed format", api.ProofPartial, func(r *verify.Report) error { r.Gaps = append(r.Gaps, "b"); return nil }},
	{"hot row", api.ProofPartial, func(r *verify.Report) error { r.Moving = 1; return nil }},
}

func TestNoCombinationOfFlawsCountsAsEqual(t *testing.T) {
	for set := range 1 << len(flaws) {
		var names []string
		var err error
		report, single := &verify.Report{Rows: 9}, api.ProofEqual
		for i, f := range flaws {
			if set&(1<<i) == 0 {
				continue
			}
			names, single = append(names, f.name), f.result
			if failure := f.add(report); failure != nil {
				err = failure
			}
		}
		report.Complete = err == nil && len(report.Gaps) == 0
		var a attempt
		a.AsOfUnixMS = 7
		a.judge(report, err)
		counts := tally{}
		counts.add(tableID{}, a.Result)
		isEqual, isOnlyHot := set == 0, len(names) == 1 && names[0] == "hot row"
		switch {
		case len(names) <= 1 && a.Result != single:
			t.Errorf("%q give %q, want %q", names, a.Result, single)
		case (counts.failure() == nil) != isEqual, (a.EqualUnixMS != 0) != isEqual:
			t.Errorf("%q give %+v, and the check ends with %v", names, a.TableProof, counts.failure())
		case a.holds() != (isEqual || isOnlyHot): // the switch compares the hot rows, and no others
			t.Errorf("%q: the preparation holds: %t", names, a.holds())
		case a.Result == api.ProofDifferent && !a.doubtful:
			t.Errorf("%q give a difference that needs no second look at the table's definition", names)
		}
	}
}

func TestDroppedChangesGivePartial(t *testing.T) {
	other := []verify.Difference{{Kind: verify.Changed}}
	all := change.Effect{DropsRows: true, DropsUpdates: true, DropsDeletes: true}
	for name, c := range map[string]struct {
		report verify.Report
		drops  change.Effect
		want   string
	}{
		"nothing differs":  {verify.Report{}, all, api.ProofEqual},
		"dropped row":      {verify.Report{KeptMissing: 1}, change.Effect{DropsRows: true}, api.ProofPartial},
		"dropped update":   {verify.Report{KeptChanged: 1}, change.Effect{DropsUpdates: true}, api.ProofPartial},
		"dropped delete":   {verify.Report{KeptExtra: 1}, change.Effect{DropsDeletes: true}, api.ProofPartial},
		"kept by the sink": {verify.Report{KeptExtra: 1}, change.Effect{DropsRows: true}, api.ProofEqual},
		"other difference": {verify.Report{KeptExtra: 1, Differences: other}, all, api.ProofDifferent},
	} {
		var a attempt
		a.AsOfUnixMS = 7
		a.judge(&c.report, nil)
		a.excuse(&c.report, columnPlan{drops: c.drops})
		isEqual := c.want == api.ProofEqual
		if a.Result != c.want || a.holds() != isEqual || (a.EqualUnixMS != 0) != isEqual {
			t.Errorf("%s: got %+v", name, a.TableProof)
		}
	}
}

func TestNarrowedChecksEndNoAlert(t *testing.T) {
	for _, c := range []struct {
		except []string
		proof  api.TableProof
		counts bool
	}{
		{nil, api.TableProof{Result: api.ProofEqual}, true},
		{[]string{"note"}, api.TableProof{Result: api.ProofEqual}, false},
		{nil, api.TableProof{Result: api.ProofEqual, OnlyChanges: true}, false},
		{nil, api.TableProof{Result: api.ProofDifferent, OnlyChanges: true}, true},
	} {
		r := checkRun{in: api.StartCheck{Except: c.except}}
		if got := r.isFull(result{TableProof: c.proof}); got != c.counts {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestExceptLeavesOutOnlyWhatItNames(t *testing.T) {
	for _, c := range []struct {
		pattern               string
		skipsNote, omitsTable bool
	}{
		{"note", true, false},
		{"orders.note", true, false},
		{"shop.orders.note", true, false},
		{"*.note", true, false},
		{"orders.no*", true, false},
		{"orders.*", true, true},
		{"shop.orders.*", true, true},
		{"ote", false, false},
		{"not", false, false},
		{"n.te", false, false},
		{"orders", false, false},
		{"ders.*", false, false},
		{"users.*", false, false},
		{"other.orders.note", false, false},
	} {
		s := session{except: []string{"unrelated", c.pattern}}
		skips, omits := exceptions(s.except, "shop.orders")("note"), s.omits("shop.orders")
		if skips != c.skipsNote || omits != c.omitsTable {
			t.Errorf("%s: skips the column: %t, omits the table: %t", c.pattern, skips, omits)
		}
	}
	if new(session).omits("shop.orders") {
		t.Error("a table is omitted without a pattern")
	}
}

func TestRepairRequestsDeleteOnlyTheExtraRows(t *testing.T) {
	const size = connectors.RepairKeysMax
	for _, total := range []int{1, size, 2*size + 1} {
		keys := make([][][]byte, total)
		for i := range keys {
			keys[i] = [][]byte{[]byte(strconv.Itoa(i))}
		}
		for _, extra := range []int{0, 1, size - 1, size, size + 1, total} {
			extra = min(extra, total)
			sent, deleted := [][][]byte{}, [][][]byte{}
			for _, r := range splitRepair(keys, extra) {
				if len(r.Keys) > size {
					t.Errorf("a request has %d keys", len(r.Keys))
				}
				sent, deleted = append(sent, r.Keys...), append(deleted, r.Keys[:r.Deletes]...)
			}
			if !reflect.DeepEqual(sent, keys) || !reflect.DeepEqual(deleted, keys[:extra]) {
				t.Errorf("%d of %d rows are extra, but %d of %d get a delete", extra, total, len(deleted), len(sent))
			}
		}
	}
}
