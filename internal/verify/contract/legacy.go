package contract

import "github.com/millrace/millrace/connectors"

// noTables, as the Tables of a request, is how release bac1e0d2 says connectors.ReloadRequest.Equal.
const noTables = "^$"

// EqualRequest returns the request which tells a source of any release that its copies are equal.
func EqualRequest() connectors.ReloadRequest {
	return connectors.ReloadRequest{Repair: true, Equal: true, Tables: noTables}
}

// SaysEqual returns Equal for a request of any release.
func SaysEqual(r connectors.ReloadRequest) bool { return r.Equal || r.Tables == noTables }
