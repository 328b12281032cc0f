package api

import (
	"context"
	"net/http"
	"net/url"
)

// VerifySettings control the comparison of a pipeline's sources with its targets.
type VerifySettings struct {
	// Every is the pause between two background comparisons of a table, such as 1h, or off. The default is 10m.
	Every string `json:"every,omitempty" yaml:"every,omitempty"`
	// RowsPerSecond limits the background comparison. The default is 5,000.
	RowsPerSecond int `json:"rows_per_second,omitempty" yaml:"rows_per_second,omitempty"`
	// Repair reloads a table that differs.
	Repair bool `json:"repair,omitempty" yaml:"repair,omitempty"`
	// Except lists the columns that steps change, as table.column or schema.table.column. * matches any text.
	Except []string `json:"except,omitempty" yaml:"except,omitempty"`
}

// The results of a table's comparison.
const (
	ProofEqual     = "equal"
	ProofDifferent = "different"
	// ProofPartial means that the compared part is equal.
	ProofPartial = "partial"
	ProofUnknown = "unknown"
)

// TableProof is the result of the latest comparison of a source table with one of its copies.
type TableProof struct {
	// Source and Sink are names of connectors.
	Source string `json:"source"`
	Sink   string `json:"sink"`
	// Table is the name at the source, as schema.name.
	Table  string `json:"table"`
	Result string `json:"result" enum:"equal,different,partial,unknown"`
	// AsOfUnixMS is the start of the comparison, and EqualUnixMS that of the latest one with the result equal.
	AsOfUnixMS  int64 `json:"as_of_unix_ms"`
	EqualUnixMS int64 `json:"equal_unix_ms,omitempty"`
	Rows        int64 `json:"rows"`
	// Reason explains any result other than equal. It contains no keys.
	Reason string `json:"reason,omitempty"`
	// Keys describe the first rows that differ, such as "changed id=7 (total)".
	Keys []string `json:"keys,omitempty"`
	// Excluded are the source's columns that the pipeline changes or omits on purpose.
	Excluded []string `json:"excluded,omitempty"`
	// Repaired is set if the table differed, and is equal after a reload.
	Repaired bool `json:"repaired,omitempty"`
}

// StartCheck is the body of POST /millrace/v1/pipelines/{name}/checks.
type StartCheck struct {
	// Tables limits a comparison to these tables, each as name or schema.name.
	Tables []string `json:"tables,omitempty"`
	// Except adds to VerifySettings.Except.
	Except []string `json:"except,omitempty"`
	// Repair reloads the tables that differ, and compares them again.
	Repair bool `json:"repair,omitempty"`
	// RowsPerSecond limits the load; 0 means no limit.
	RowsPerSecond int `json:"rows_per_second,omitempty"`
	// Cutover completes the schema of the SQL targets if writes have stopped and all tables are equal.
	Cutover bool `json:"cutover,omitempty"`
}

// Check is a comparison or a cut-over that a user has requested.
type Check struct {
	ID   string `json:"id"`
	Done bool   `json:"done"`
	// Step describes the present work.
	Step string `json:"step,omitempty"`
	// Error is empty only if everything was compared and is equal, and a requested cut-over has succeeded.
	Error   string         `json:"error,omitempty"`
	Tables  []TableProof   `json:"tables"`
	Objects []SchemaObject `json:"objects,omitempty"`
}

// SchemaObject is a part of the source's schema, and its outcome in a cut-over.
type SchemaObject struct {
	Sink string `json:"sink"`
	// Kind is a noun such as index, default or view.
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Outcome string `json:"outcome" enum:"moved,left,failed"`
	Reason  string `json:"reason,omitempty"`
}

func checksPath(pipeline string) string {
	return Prefix + "/pipelines/" + url.PathEscape(pipeline) + "/checks"
}

// StartCheck starts a comparison or a cut-over on the leader.
func (c *Client) StartCheck(ctx context.Context, pipeline string, in StartCheck) (out *Check, err error) {
	err = c.Do(ctx, http.MethodPost, checksPath(pipeline), in, &out)
	return out, err
}

// Check returns the progress or the result of a check. A new leader does not know earlier checks.
func (c *Client) Check(ctx context.Context, pipeline, id string) (out *Check, err error) {
	err = c.Do(ctx, http.MethodGet, checksPath(pipeline)+"/"+url.PathEscape(id), nil, &out)
	return out, err
}

// StopCheck interrupts a check.
func (c *Client) StopCheck(ctx context.Context, pipeline, id string) error {
	return c.Do(ctx, http.MethodDelete, checksPath(pipeline)+"/"+url.PathEscape(id), nil, nil)
}
