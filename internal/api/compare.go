package api

import (
	"context"
	"net/http"
	"net/url"
)

// Comparisons answers GET /millrace/v1/comparisons: the latest comparisons, newest first.
type Comparisons struct {
	Comparisons []Comparison `json:"comparisons"`
}

// CompareTables is the body of POST /millrace/v1/comparisons.
type CompareTables struct {
	// Source and Sink are connectors.
	Source string `json:"source"`
	Sink   string `json:"sink"`
	// Tables to compare; none: all that the sink gets from the source.
	Tables []string `json:"tables,omitempty"`
	// SinkTable is the copy's name where the configs do not tell it; then Tables has one.
	SinkTable string `json:"sink_table,omitempty"`
	// Except are columns to ignore.
	Except []string `json:"except,omitempty"`
	// Repair has the connectors write rows again that differ.
	Repair bool `json:"repair,omitempty"`
	// RowsPerSecond bounds the load; 0: no bound.
	RowsPerSecond int `json:"rows_per_second,omitempty"`
}

// Comparison is one comparison of tables with their copies.
type Comparison struct {
	ID            string        `json:"id"`
	Asked         CompareTables `json:"asked"`
	User          string        `json:"user"`
	State         string        `json:"state" enum:"running,done,failed,stopped"`
	Error         string        `json:"error,omitempty"`
	StartedUnixMS int64         `json:"started_unix_ms"`
	EndedUnixMS   int64         `json:"ended_unix_ms,omitempty"`
	// Table is the one that is being compared, and Rows how many of its rows were.
	Table string `json:"table,omitempty"`
	Rows  int64  `json:"rows"`
	// Remarks say what limits the result, such as a connector that does not run.
	Remarks []string `json:"remarks"`
	// Reports are those of the tables that are done.
	Reports []TableReport `json:"reports"`
}

// TableReport is what the comparison of one table has found, in the form of millrace verify table --json.
type TableReport struct {
	Source string `json:"source"`
	Copy   string `json:"copy"`
	// Summary says the rest in a line.
	Summary string `json:"summary"`
	// Rows of the source that were compared.
	Rows    int64 `json:"rows"`
	Missing int64 `json:"missing"`
	Extra   int64 `json:"extra"`
	Changed int64 `json:"changed"`
	// Moving rows changed at each look, on both sides. Pending rows differ, and may still be under way.
	Moving  int64 `json:"moving"`
	Pending int64 `json:"pending"`
	// Complete: the whole table was compared.
	Complete bool `json:"complete"`
	// NotCompared are columns that only one of the tables has, or that were left out.
	NotCompared []string        `json:"columns_not_compared"`
	Differences []RowDifference `json:"differences"`
	Seconds     float64         `json:"seconds"`
}

// RowDifference is a row that is not the same on both sides.
type RowDifference struct {
	Kind string       `json:"kind" enum:"missing,extra,changed"`
	Key  []ColumnText `json:"key"`
	// Columns are those that differ, of a changed row.
	Columns []ColumnPair `json:"columns"`
	// Repaired: it was one, and is none any more.
	Repaired bool `json:"repaired"`
}

// ColumnText is a column with its value.
type ColumnText struct {
	Column string `json:"column"`
	Value  string `json:"value"`
}

// ColumnPair is a column with both values, which are null for NULL and for what is hidden.
type ColumnPair struct {
	Column string  `json:"column"`
	Source *string `json:"source"`
	Copy   *string `json:"copy"`
	Hidden bool    `json:"hidden"`
}

const comparisonsPath = Prefix + "/comparisons"

// Comparisons returns the leader's comparisons.
func (c *Client) Comparisons(ctx context.Context) (out *Comparisons, err error) {
	err = c.Do(ctx, http.MethodGet, comparisonsPath, nil, &out)
	return out, err
}

// Compare starts a comparison on the leader.
func (c *Client) Compare(ctx context.Context, in CompareTables) (out *Comparison, err error) {
	err = c.Do(ctx, http.MethodPost, comparisonsPath, in, &out)
	return out, err
}

// Comparison returns one with its reports.
func (c *Client) Comparison(ctx context.Context, id string) (out *Comparison, err error) {
	err = c.Do(ctx, http.MethodGet, comparisonsPath+"/"+url.PathEscape(id), nil, &out)
	return out, err
}

// StopComparison ends one that runs.
func (c *Client) StopComparison(ctx context.Context, id string) error {
	return c.Do(ctx, http.MethodDelete, comparisonsPath+"/"+url.PathEscape(id), nil, nil)
}
