package pipe

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// All records have one key. Record 0 fails at its first call, and record 1 at each call.
func TestSkippedRecordsGetTheirOwnCall(t *testing.T) {
	t.Parallel()
	for tolerate, want := range map[bool]string{false: "[pass fail skip skip]", true: "[pass fail pass pass]"} {
		synctest.Test(t, func(t *testing.T) {
			calls := map[int64]int{}
			apply := func(_ context.Context, in []kafka.Fetched) (out []Outcome, _ error) {
				for i, m := range in {
					o := Outcome{Action: Fail, Reason: "skip", Retriable: true, Skipped: true}
					if i == 0 || out[i-1].Action == Keep {
						calls[m.Offset]++
						o = Outcome{Action: Keep, Reason: "pass"}
					}
					if !o.Skipped && (m.Offset == 1 || m.Offset == 0 && calls[0] == 1) {
						o = Outcome{Action: Fail, Reason: "fail", Retriable: true}
					}
					out = append(out, o)
				}
				return out, nil
			}
			d := &deployment{plan: Plan{
				Scale: Scale{Min: 1, Max: 1, Idle: time.Hour, Drain: time.Second}, Function: "f", Version: "1", Digest: "1",
				Open: func(context.Context) (Function, error) { return inner{apply, func() {}}, nil },
			}}
			deps := runner.Deps{}
			deps.Settings.Retry = deadletter.Retry{For: time.Minute, MaxDelay: time.Second}
			deps.Settings.Dead.TolerateAll = tolerate
			out, err := d.inline(t, deps).Apply(t.Context(), input(4, func(int) []byte { return []byte("k") }).in)
			var got []string
			for _, o := range out {
				if o.Skipped {
					o.Reason = "skip"
				}
				got = append(got, o.Reason)
			}
			if err != nil || fmt.Sprint(got) != want {
				t.Errorf("tolerance %t: got %v, %v, want %s", tolerate, got, err, want)
			}
		})
	}
}
