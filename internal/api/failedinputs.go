package api

import (
	"context"
	"net/http"
)

// FailedInputs answers GET /millrace/v1/pipelines/x/failed-inputs. Inputs that still wait come first, and
// then the newest.
type FailedInputs struct {
	Inputs []FailedInput `json:"inputs"`
	// Unreachable has the REST addresses of the nodes that have not answered.
	Unreachable []string `json:"unreachable,omitempty"`
}

// FailedInput is a change or transaction on which a function has failed, as the function got it.
type FailedInput struct {
	Connector string `json:"connector"`
	// Function is the deployed name, and Step the label of the step or the name of the target.
	Function string `json:"function,omitempty"`
	Step     string `json:"step,omitempty"`
	Table    string `json:"table"`
	// Key is the row's key or the transaction's id, as in ParkedRow.
	Key      string `json:"key"`
	Reason   string `json:"reason"`
	AtUnixMS int64  `json:"at_unix_ms"`
	// Waits is true if the pipeline lists the input among its parked rows.
	Waits bool `json:"waits"`
	// Request is a message transform.v1.ApplyRequest with only this input, in Protobuf's binary form.
	Request []byte `json:"request"`
	// Text is the beginning of the input for people, with a line for each row.
	Text string `json:"text"`
	// Hidden names the columns whose values were replaced, because they are protected or secret.
	Hidden []string `json:"hidden,omitempty"`
	// Config has the function's own settings, except the secret ones that Withheld names.
	Config   map[string]string `json:"config,omitempty"`
	Withheld []string          `json:"withheld,omitempty"`
	// IsDestination is true if the function's results are discarded.
	IsDestination bool `json:"is_destination,omitempty"`
}

// FailedInputs returns the latest inputs on which a pipeline's functions have failed.
func (c *Client) FailedInputs(ctx context.Context, pipeline string) (out *FailedInputs, err error) {
	err = c.Do(ctx, http.MethodGet, pipelinePath(pipeline)+"/failed-inputs", nil, &out)
	return out, err
}
