package finished

import (
	"bytes"
	"testing"
)

// afterStop returns the results that the next task gets.
func afterStop(r *Results) *Results {
	next := &Results{}
	for _, entry := range r.sealAll() {
		next.restore(entry)
	}
	return next
}

func TestResultServesOnceAndOnlyItsInput(t *testing.T) {
	var first Results
	first.Add("t", Input{1}, []byte("replaced"))
	first.Add("t", Input{1}, []byte("secret one"))
	first.Add("t", Input{2}, []byte("secret two"))
	if first.Take(Input{1}) != nil {
		t.Error("a task has got its own result, so a retry would make no call")
	}
	for _, entry := range first.sealAll() {
		if in := (Input{1}); bytes.Contains(entry.value, []byte("secret")) || bytes.Contains(entry.value, in[:]) {
			t.Errorf("the entry %q shows its result or its key", entry)
		}
	}
	second := afterStop(&first)
	if got := second.Take(Input{1}); string(got) != "secret one" {
		t.Errorf("got %q", got)
	}
	if second.Take(Input{1}) != nil || second.Take(Input{3}) != nil {
		t.Error("a result has served twice, or another input")
	}
	if got := afterStop(second).Take(Input{2}); string(got) != "secret two" {
		t.Errorf("after two stops, got %q", got)
	}
}

func TestDamagedEntryIsNoResult(t *testing.T) {
	var first, second Results
	first.Add("t", Input{1}, []byte("result"))
	entry := first.sealAll()[0]
	entry.value[len(entry.value)-1]++
	second.restore(entry)
	entry.value = entry.value[:3]
	second.restore(entry)
	if got := second.Take(Input{1}); got != nil {
		t.Errorf("got %q", got)
	}
}

func TestOldestResultsLeaveFullMemory(t *testing.T) {
	var r Results
	const count = 40
	for i := range byte(count) {
		r.Add("t", Input{i}, make([]byte, 1<<20))
	}
	if next := afterStop(&r); r.recentBytes > bytesMax || next.Has(Input{0}) || !next.Has(Input{count - 1}) {
		t.Errorf("%d results with %d bytes are left", len(r.recent), r.recentBytes)
	}
}
