package codec

import (
	"errors"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// TestEveryTableField fails if connector.v1 drops a field of a table event, a surveyed table or a plan.
func TestEveryTableField(t *testing.T) {
	t.Parallel()
	type all struct {
		Event    connectors.TableEvent
		Sample   *record.Record
		Surveyed connectors.SurveyedTable
		Plan     connectors.TargetPlan
	}
	for only, bools := 0, 1; only < bools; only++ {
		f := filler{t: t, only: only, depth: map[reflect.Type]int{}}
		var want, got all
		f.fill(reflect.ValueOf(&want).Elem())
		bools = f.bools
		want.Event.Table, want.Event.Within = nil, false // only sources and stagers have them
		// Only the pipeline's own plan reads these.
		s := &want.Surveyed
		s.PartialOldRows, s.OldRowsFix, s.Unsampled, s.NoReload = false, "", false, false
		s.Unlogged, s.UnloggedFix = "", ""
		for i := range want.Plan.Findings {
			want.Plan.Findings[i].Source = ""     // only the worker sets it
			want.Plan.Findings[i].Routine = false // only notes have it
		}
		want.Sample.Value = &record.ChangeEvent{Table: want.Surveyed.Table, After: record.Row{record.Int(1)}}

		m, err := (&Writer{}).FollowMessage(want.Event, want.Sample)
		if err != nil {
			t.Fatal(err)
		}
		var surveyErr error
		got.Event, got.Sample, err = FollowOf(m)
		got.Surveyed, surveyErr = SurveyedOf(SurveyedMessage(want.Surveyed))
		got.Plan = PlanOf(PlanMessage(want.Plan))
		if err := errors.Join(err, surveyErr); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.EquateComparable(configdef.Mentions{})); diff != "" {
			t.Fatalf("connector.v1 changes a field (-sent +received):\n%s", diff)
		}
	}
}
