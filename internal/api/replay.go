package api

import (
	"context"
	"net/http"
)

// ReplayRequest asks to send a target of events its changes again.
type ReplayRequest struct {
	Target string `json:"target"`
	// Since is a time in RFC 3339, or an age such as 2h.
	Since string `json:"since"`
	// Partial begins at the earliest possible time if Since is before it.
	Partial bool `json:"partial,omitempty"`
	// AcrossEdits also sends changes from before an edit that a replay cannot apply, such as a new filter.
	AcrossEdits bool `json:"across_edits,omitempty"`
	// DryRun only describes the replay.
	DryRun bool `json:"dry_run,omitempty"`
}

// Replay describes a planned or running replay.
type Replay struct {
	Target string `json:"target"`
	// SinceUnixMS is the requested time, or with a Gap, the earliest possible one.
	SinceUnixMS int64 `json:"since_unix_ms"`
	// Gap says why the replay cannot begin at the requested time. It is empty if it can.
	Gap string `json:"gap,omitempty"`
	// From has the first offset in each of the target's topics.
	From map[string]int64 `json:"from"`
	// Records counts the offsets that the target reads again, including those of other tables.
	Records int64 `json:"records"`
	// Changes counts the changes of the target's tables and origins among them. Amount words that number,
	// and says if the count is incomplete, or comes before the target's condition or steps.
	Changes int64    `json:"changes,omitempty"`
	Amount  string   `json:"amount,omitempty"`
	Notes   []string `json:"notes,omitempty"`
}

// ReplayPipeline begins a replay, or describes it. WaitForPipeline waits for its end.
func (c *Client) ReplayPipeline(ctx context.Context, pipeline string, in ReplayRequest) (out *Replay, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(pipeline)+"/replay", in, &out)
	return out, err
}
