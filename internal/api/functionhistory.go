package api

import (
	"context"
	"net/http"
	"net/url"
)

// FunctionHistory answers GET /millrace/v1/functions/x/history. It covers the last hour, as far as the
// leader has led. The oldest point is the first.
type FunctionHistory struct {
	Name   string           `json:"name"`
	StepMS int64            `json:"step_ms"`
	Points []FunctionMoment `json:"points"`
}

// FunctionMoment sums the work of a function's tasks during the step that ends at AtUnixMS.
type FunctionMoment struct {
	AtUnixMS int64 `json:"at_unix_ms"`
	// Calls counts batches, and Changes the records in them.
	Calls   uint64 `json:"calls"`
	Changes uint64 `json:"changes"`
	// Errors counts failed records, and calls that have crashed or hung.
	Errors uint64 `json:"errors"`
	// DurationMS is the mean duration of a call, or -1 without calls.
	DurationMS float64 `json:"duration_ms"`
}

// FunctionHistory returns a function's calls, errors and durations of the last hour.
func (c *Client) FunctionHistory(ctx context.Context, name string) (out *FunctionHistory, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/functions/"+url.PathEscape(name)+"/history", nil, &out)
	return out, err
}
