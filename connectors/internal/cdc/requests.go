package cdc

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// ReloadRequestsKey declares connectors.ReloadRequestsKey.
var ReloadRequestsKey = configdef.Key{
	Name: connectors.ReloadRequestsKey, Type: configdef.String, Default: "", Group: GroupSnapshot,
	Importance: configdef.Low, Rows: configdef.RowsStay,
	Example: `[{"id": 1, "tables": "shop[.]orders", "for": "warehouse"}]`,
	Check:   func(text string) error { _, err := ParseReloadRequests(text); return err },
	Doc: "Reloads to run once, as a JSON list. id must be above that of all earlier requests. tables is a regular " +
		"expression (default: all tables), and for lists the sinks that need the reload (default: all). With " +
		"repair, a comparison may replace the reload. Pipelines set this key. It needs table.events.enabled.",
}

// ReloadRequests is the value of connectors.ReloadRequestsKey.
type ReloadRequests []reloadRequest

type reloadRequest struct {
	connectors.ReloadRequest
	tables []*regexp.Regexp
}

// ParseReloadRequests reads the value of connectors.ReloadRequestsKey, which may be empty, or the
// data of a contract.OrdersSignal.
func ParseReloadRequests(text string) (ReloadRequests, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	var list ReloadRequests
	if err := json.Unmarshal([]byte(text), &list); err != nil {
		return nil, fmt.Errorf("the value must be a JSON list of objects with id, tables and for: %w", err)
	}
	for i := range list {
		r := &list[i]
		if r.ID == 0 {
			return nil, errors.New("each request needs an id above 0")
		}
		if r.Rows != nil && !IsValidRepair(r.Rows) {
			return nil, errors.New("the rows of a request need keys with a value for each column")
		}
		var err error
		if r.tables, err = CompileList([]string{r.Tables}); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// IsValidRepair reports whether a request has keys, each with a value for each column, and no more
// deletes than keys.
func IsValidRepair(r *connectors.RepairRequest) bool {
	isIncomplete := func(key [][]byte) bool { return len(key) != len(r.Columns) }
	hasValidDeletes := r.Deletes >= 0 && r.Deletes <= len(r.Keys)
	return len(r.Keys) > 0 && hasValidDeletes && !slices.ContainsFunc(r.Keys, isIncomplete)
}

// After returns the requests with a higher ID than served, and the highest of all these IDs.
func (list ReloadRequests) After(served uint64) (open ReloadRequests, last uint64) {
	last = served
	for _, r := range list {
		if r.ID > served {
			open, last = append(open, r), max(last, r.ID)
		}
	}
	return open, last
}

// For returns the requests that name a table.
func (list ReloadRequests) For(table string) (found []connectors.ReloadRequest) {
	for _, r := range list {
		if !r.Equal && (len(r.tables) == 0 || Matches(r.tables, table)) {
			found = append(found, r.ReloadRequest)
		}
	}
	return found
}

// ConfirmsDrop reports whether a user's order for all sinks names a table. If the table is missing,
// that order stands for the drop which the log lacks.
func (list ReloadRequests) ConfirmsDrop(table string) bool {
	return slices.ContainsFunc(list.For(table), func(r connectors.ReloadRequest) bool {
		return r.Removal == connectors.RemoveAll && r.For == "" && r.Tables != ""
	})
}

// JoinSinks returns the union of two values of connectors.TableEvent.For. Empty means all sinks.
func JoinSinks(a, b string) string {
	if a == "" || b == "" {
		return ""
	}
	names := strings.Split(a+","+b, ",")
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ",")
}

// Split returns the requests for loads. If there are requests for repairs, it also returns their sinks.
func (list ReloadRequests) Split() (loads ReloadRequests, sinks string, repairs bool) {
	for _, r := range list {
		switch {
		case r.Equal:
		case !r.Repair:
			loads = append(loads, r)
		case repairs:
			sinks = JoinSinks(sinks, r.For)
		default:
			sinks, repairs = r.For, true
		}
	}
	return loads, sinks, repairs
}
