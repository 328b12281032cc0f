package tables

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Rounding is the key that says whether a target may round values.
const Rounding = "rounding.enabled"

// RoundingKey declares Rounding.
func RoundingKey() configdef.Key {
	return configdef.Key{
		Name: Rounding, Type: configdef.Boolean, NoDefault: true, Importance: configdef.Low, Group: "Schema",
		Doc: "Whether a column may store a value with less precision. true: it may. false: the sink widens the column " +
			"if schema.evolution allows that, or the record fails. Not set: like false, but a column that cannot be " +
			"widened rounds fraction digits, and the status reports it. Keys are never rounded.",
	}
}

// Rounder applies the key Rounding to the errors of Precision.Check. It belongs to one goroutine.
type Rounder struct {
	tc           connectors.TaskContext
	set, enabled bool
	findings     []connectors.Finding
}

// NewRounder returns the Rounder of a task. v contains the key Rounding.
func NewRounder(tc connectors.TaskContext, v configdef.Values) *Rounder {
	return &Rounder{tc: tc, set: v.IsSet(Rounding), enabled: v.IsSet(Rounding) && v.Bool(Rounding)}
}

// Ignores reports whether the user has accepted the loss, so that the column need not be widened.
func (r *Rounder) Ignores(lost error) bool { return r.enabled && !errors.Is(lost, ErrOtherKind) }

// Allows reports whether a column that cannot be widened may take a value that has failed with lost.
func (r *Rounder) Allows(lost error) bool {
	_, slight := errors.AsType[rounded](lost)
	return r.Ignores(lost) || slight && (r.enabled || !r.set)
}

// Report shows in the status that a column has changed a value, unless the user has accepted that.
func (r *Rounder) Report(table, column, typ string) {
	f := connectors.Finding{
		Code:    connectors.CodeValuesChanged,
		Table:   table,
		Message: fmt.Sprintf("Column %s (%s) of table %s rounds or shortens some values.", column, typ, table),
		Fix:     "Widen the column, or set " + Rounding + " to true to accept this, or to false to reject such records.",
	}
	if r.enabled || len(r.findings) >= maxSaid || slices.Contains(r.findings, f) {
		return
	}
	r.findings = append(r.findings, f)
	r.tc.SetFindings("rounded values", slices.Clone(r.findings)...)
}

// Changed returns the record's error for a value that Check has rejected.
func Changed(table, column, typ string, err error) error {
	way := "widen the column, change the value in a transform, or set " + Rounding + "=true"
	if errors.Is(err, ErrOtherKind) {
		way = "make the column text, or change the value in a transform"
	}
	return fmt.Errorf("cannot write to %s: column %s (%s): %w: %s", table, column, typ, err, way)
}
