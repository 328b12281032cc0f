package api

import (
	"context"
	"net/http"
)

// The actions of a Confirmation for a target of events that has missed changes.
const (
	SendMissed   = "send-missed"
	AcceptMissed = "accept-missed"
)

// Confirmation is the body of POST /millrace/v1/pipelines/{name}/confirmations.
type Confirmation struct {
	// Action is confirm to make the copies equal, or keep to leave their rows as they are. A target
	// of events takes send-missed to get rows in place of the changes that it has missed, or
	// accept-missed.
	Action string `json:"action" enum:"confirm,keep,send-missed,accept-missed"`
	// Tables and Target limit the answer. Without them, it is for all copies that wait.
	Tables []string `json:"tables,omitempty"`
	Target string   `json:"target,omitempty"`
}

// ConfirmedCopies lists the copies that a Confirmation has answered.
type ConfirmedCopies struct {
	Action string          `json:"action"`
	Copies []ConfirmedCopy `json:"copies"`
}

// ConfirmedCopy is a table in a target.
type ConfirmedCopy struct {
	Source string `json:"source"`
	Target string `json:"target"`
	Table  string `json:"table"`
	// Difference has the counts of the last comparison, if there was one.
	Difference string `json:"difference,omitempty"`
}

// ConfirmCopies answers the copies of a pipeline that wait for a confirmation.
func (c *Client) ConfirmCopies(ctx context.Context, name string, in Confirmation) (out *ConfirmedCopies, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(name)+"/confirmations", in, &out)
	return out, err
}
