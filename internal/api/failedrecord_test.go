package api

import "testing"

func TestFailedRecordNeedsNoText(t *testing.T) {
	want := SkippedRecord{Topic: "a-1", Partition: 2, Offset: 3, Reason: "bad"}
	for _, task := range []TaskProgress{
		{State: "FAILED", Error: "bad", FailedAt: &RecordPosition{"a-1", 2, 3}},
		{State: "FAILED", Error: "record a-1-2@3: bad"}, // from a connector's program
	} {
		if got, ok := task.FailedRecord(); !ok || got != want {
			t.Errorf("%q: got %+v", task.Error, got)
		}
	}
}
