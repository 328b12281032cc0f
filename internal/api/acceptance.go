package api

import (
	"context"
	"net/http"
)

// Acceptance is the body and the response of POST /millrace/v1/pipelines/{name}/acceptances.
type Acceptance struct {
	// Table is the table that a step has suspended. The response has its full name.
	Table string `json:"table"`
	// Issues, in the response, describe the changes that are accepted.
	Issues []string `json:"issues,omitempty"`
}

// AcceptTable lets a table pass the steps that hold it because of its present shape.
func (c *Client) AcceptTable(ctx context.Context, name, table string) (out *Acceptance, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(name)+"/acceptances", Acceptance{Table: table}, &out)
	return out, err
}
