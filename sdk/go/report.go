package millrace

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Report adds a row to the pipeline's reports, such as a broken rule. ctx is that of OnChange or
// OnTransaction, in a function that is a pipeline's target. The row counts only if the handler succeeds.
func Report(ctx context.Context, row Values) error {
	reports, ok := ctx.Value(reportsKey{}).(*Reports)
	if !ok {
		return errors.New("Report needs the handler's context; in a test, use CollectReports")
	}
	reports.mu.Lock()
	defer reports.mu.Unlock()
	reports.rows = append(reports.rows, maps.Clone(row))
	return nil
}

type reportsKey struct{}

// Reports has the rows that a handler has reported.
type Reports struct {
	mu   sync.Mutex // guards rows
	rows []Values
}

// CollectReports returns a context for a handler in a unit test, and the place of its reports.
func CollectReports(ctx context.Context) (context.Context, *Reports) {
	reports := &Reports{}
	return context.WithValue(ctx, reportsKey{}, reports), reports
}

// Take returns the rows since its last call.
func (r *Reports) Take() []Values {
	r.mu.Lock()
	defer r.mu.Unlock()
	rows := r.rows
	r.rows = nil
	return rows
}

// withReports returns a handler's result with its reports, or a failure if one cannot be encoded.
func withReports(result *transformv1.ChangeResult, reports *Reports) *transformv1.ChangeResult {
	rows := reports.Take()
	if len(rows) == 0 || result.Action == transformv1.Action_ACTION_FAIL {
		return result
	}
	out := &transformv1.ChangeResult{Action: result.Action, Changes: result.Changes, State: result.State}
	for _, row := range rows {
		fields, err := row.appendFields(nil, nil, nil, nil)
		if err != nil {
			return &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: valid(fmt.Sprint("report: ", err))}
		}
		out.Reports = append(out.Reports, &transformv1.Change{Row: fields})
	}
	return out
}
