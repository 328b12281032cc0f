package herder

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func TestComparisonRunnerLimitsAndStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var comparer Comparer
		runner := &ComparisonRunner{cluster: clusterView{newMemoryCluster(t)}, comparer: &comparer}
		in := api.CompareTables{Source: "lake", Sink: "lake"}
		_, err := runner.Compare(t.Context(), in)
		wantFault(t, err, fault.Unavailable)

		comparer = func(ctx context.Context, _ api.CompareTables, _ ComparisonEvents) error {
			<-ctx.Done()
			return ctx.Err()
		}
		for range comparisonsRunning {
			if _, err := runner.Compare(t.Context(), in); err != nil {
				t.Fatal(err)
			}
		}
		_, err = runner.Compare(t.Context(), in)
		wantFault(t, err, fault.Conflict)

		for _, c := range runner.Comparisons().Comparisons {
			if err := runner.StopComparison(c.ID); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got, err := runner.Comparison(c.ID); err != nil || got.State != "stopped" {
				t.Errorf("got %+v, %v", got, err)
			}
		}
	})
}
