package snapshot

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestMovedRowsAreLoaded(t *testing.T) {
	shape := &record.Table{Columns: make([]record.Column, 2), Key: []int{0}}
	row := func(id int64) record.Row { return record.Row{record.Int(id), record.Int(0)} }
	for _, c := range []struct {
		name, order       string
		isOpen, isResumed bool
		want              []string
	}{
		{name: "before the first chunk", order: storageSuffix},
		{name: "storage order", order: storageSuffix, isOpen: true, want: []string{"0:1", "2:3"}},
		{name: "after a restart", order: storageSuffix, isResumed: true, want: []string{"0:1", "1:1", "2:3"}},
		{name: "key order", isOpen: true, want: []string{"2:3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			at := Begin(true)
			if c.isResumed {
				at.Tables["d.a"] = Progress{After: []string{"7"}, Order: c.order}
			}
			r := newRig(t, at)
			r.snap.Plan(map[name]Listed{"d.a": {}})
			current := &pass{}
			r.snap.inFlight.beginPass("d.a", current)
			if c.isOpen {
				r.snap.inFlight.openWindow(&chunk[name, place]{id: "d.a", pass: current, order: c.order})
			}
			for _, keys := range [][2]int64{{1, 1}, {1, 1}, {2, 3}} {
				r.snap.Touch("d.a", record.OpUpdate, shape, row(keys[1]))
				r.batch.Add("t", shape, record.OpUpdate, row(keys[0]), row(keys[1]), &record.Source{})
			}
			_, err := r.snap.Finish(t.Context(), r.batch)
			r.must(err)
			var got []string // the number of the update that a loaded row follows, and its key
			for i, rec := range r.batch.Records {
				if e := rec.Value.(*record.ChangeEvent); e.Op == record.OpRead && e.Source.Snapshot {
					got = append(got, fmt.Sprintf("%d:%d", i-len(got)-1, e.After[0].Int()))
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got the loaded rows %v, want %v", got, c.want)
			}
		})
	}
}

// The source looks a generated column up after it has touched the row.
func TestChunkGetsValuesThatWereLookedUp(t *testing.T) {
	r := newRig(t, Begin(false))
	shape := &record.Table{Columns: make([]record.Column, 2), Key: []int{0}}
	c := r.openChunk()
	c.batch.Add("t", shape, record.OpRead, nil, record.Row{record.Int(1), record.Int(10)}, &record.Source{})
	updated := record.Row{record.Int(1), {}}
	r.snap.Touch("d.a", record.OpUpdate, shape, updated)
	r.batch.Add("t", shape, record.OpUpdate, nil, updated, &record.Source{})
	updated[1] = record.Int(20)
	_, err := r.snap.Finish(t.Context(), r.batch)
	r.must(err)
	c.catchUp()
	r.batch = c.batch
	r.expect("20")
}
