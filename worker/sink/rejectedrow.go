package sink

import (
	"fmt"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
)

// nameRejectedRow adds the key of a copy's row to its error. The record has passed all masks.
func nameRejectedRow(r *record.Record, cause error) error {
	e, isChange := r.Value.(*record.ChangeEvent)
	if !isChange || e.Table == nil {
		return cause
	}
	values := e.After
	if values == nil {
		values = e.Before
	}
	key, row := change.KeyOf(e.Table), change.RowOf(e.Table, values)
	if len(key) == 0 || row.Missing(key) != "" {
		return cause
	}
	label := cutText(row.KeyLabel(key), rowLabelMax)
	return &rowError{error: fmt.Errorf("the target rejects the row %s: %w", label, cause), row: label}
}
