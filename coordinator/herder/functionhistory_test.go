package herder

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
)

func TestFunctionHistoryCountsGrowth(t *testing.T) {
	var history functionHistory
	for i, counters := range []usageByTask{
		{"a": {Invocations: 900, RecordsIn: 9000, BusySeconds: 90}},
		{"a": {Invocations: 904, RecordsIn: 9040, RecordErrors: 2, Crashes: 1, BusySeconds: 91}},
		{"a": {Invocations: 1, RecordsIn: 5, BusySeconds: 0.5}}, // the task has restarted
	} {
		history.add(map[string]usageByTask{"mask": counters}, time.UnixMilli(int64(i)))
	}
	want := []api.FunctionMoment{
		{DurationMS: -1},
		{AtUnixMS: 1, Calls: 4, Changes: 40, Errors: 3, DurationMS: 250},
		{AtUnixMS: 2, Calls: 1, Changes: 5, DurationMS: 500},
	}
	if got := history.functions["mask"].points; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
