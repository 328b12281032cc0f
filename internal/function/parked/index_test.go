package parked

import "testing"

// Entry n has the offset 2n. A reader that started later than After says would lose entries.
func TestIndexNeverSkipsEntries(t *testing.T) {
	t.Parallel()
	const last = 10 * marksMax
	var index Index
	for n := int64(3); n < last; n += 3 {
		index.Add(n, 2*(n+1))
	}
	for n := range int64(last) {
		index.Forget(n)
		if got := index.After(n); got > 2*(n+1) || len(index.marks) > marksMax {
			t.Fatalf("After(%d) is %d, with %d marks", n, got, len(index.marks))
		}
	}
	if got := index.After(last); got < 2*(last-3) || len(index.marks) != 1 {
		t.Errorf("at the end, After is %d, with %d marks", got, len(index.marks))
	}
}
