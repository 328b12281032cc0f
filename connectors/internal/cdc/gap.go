package cdc

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// InPipeline reports whether a leader closes the gaps of a source, and asks users for confirmations.
func InPipeline(tc connectors.SourceContext) bool { return tc.Gaps != nil }

// ErrNoOrders is the answer to a contract.OrdersSignal if the config does not allow it.
var ErrNoOrders = errors.New("the signal " + contract.OrdersSignal + " needs " + connectors.TableEventsKey + "=true")

// ParseCloseGap reads the data of a contract.CloseGapSignal, which must name the open gap.
func ParseCloseGap(data, openID string) (request contract.CloseGap, err error) {
	if err := json.Unmarshal([]byte(data), &request); err != nil {
		return request, fmt.Errorf("the signal's data must be a JSON object with id: %w", err)
	}
	if request.ID == "" || request.ID != openID {
		return request, fmt.Errorf("the source has no open gap %q", request.ID)
	}
	return request, nil
}

// GapFindings returns the finding of a source whose copies await their repair, if they do.
func GapFindings(lostLog, requested bool) []connectors.Finding {
	const fix = "wait until that has ended"
	switch {
	case lostLog:
		return []connectors.Finding{{
			Code: connectors.CodePositionLost, Fix: fix,
			Message: "The server has lost a part of its log, or its history has changed, so the copies may differ. " +
				"The pipeline compares and repairs them",
		}}
	case requested:
		return []connectors.Finding{{
			Code: connectors.CodeRepairPending, Fix: fix,
			Message: "A target may differ from the source. The pipeline compares its tables, and repairs them",
		}}
	}
	return nil
}

// MissingFinding returns the finding of a table that has vanished in a lost part of the log.
func MissingFinding(table string) connectors.Finding {
	return connectors.Finding{
		Code: connectors.CodeTableNotCaptured, Action: connectors.ActionExclude, Table: table,
		Message: "The source no longer has table " + table + ", but its log shows no drop. The copies keep their rows",
		Fix: "restore the table at the source. If it was dropped on purpose, let the copies follow as on_drop says " +
			"with " + connectors.ReloadCommand,
	}
}
