package tabular

import (
	"slices"
	"testing"
)

// The sinks count a delivery's deletes at the next event, and again when rows have come back.
func TestEventsEncloseDeletes(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	// The key "subset" is that of format version 5.
	keys := []string{"table.key=id", "table.complete=newest", `table.step.columns=[{"subset":{"sink":"a"}}]`}
	f.write("1.csv", exportOf(50, "x"))
	f.restart(keys...)
	f.sync()
	for _, c := range []struct {
		file, value, counts string
		rows                int
		announces           []bool
	}{
		{"2.csv", "x", "delete:5", 45, []bool{true, false}},
		{"3.csv", "y", "update:45", 45, nil},
		{"4.csv", "y", "update:5", 50, []bool{false}},
	} {
		f.events = nil
		f.write(c.file, exportOf(c.rows, c.value))
		f.expectCounts(c.counts)
		var got []bool
		for _, e := range f.events {
			if e.Token == 0 {
				got = append(got, e.Shortfall != nil)
			}
		}
		if !slices.Equal(got, c.announces) {
			t.Errorf("%s: the events announce deletes: %v, want %v", c.file, got, c.announces)
		}
	}
}
