package api

import (
	"context"
	"encoding/json"
	"net/http"
)

// PreviewRequest is the body of POST /millrace/v1/pipeline-previews. It has either Pipeline or Spec.
type PreviewRequest struct {
	// Pipeline names a stored pipeline.
	Pipeline string        `json:"pipeline,omitempty"`
	Spec     *PipelineSpec `json:"spec,omitempty"`
	// Table is a name or schema.name. Empty means the tables that pass through a step, or else all.
	Table string `json:"table,omitempty"`
	// Target is a name in the spec. Empty means all.
	Target string `json:"target,omitempty"`
	// Rows is the number of rows to read from each table. The default is 3.
	Rows int `json:"rows,omitempty"`
	// Until ends the preview before a step, which is not run. It is a step's label, such as "step 2",
	// or the name of a function. If no step has that function, the preview runs all steps.
	Until string `json:"until,omitempty"`
}

// PipelinePreview answers a PreviewRequest.
type PipelinePreview struct {
	Tables []PreviewedTable `json:"tables"`
	// Remarks name the limits of the preview.
	Remarks []string `json:"remarks,omitempty"`
}

// PreviewedTable shows the way of a table's first rows to the targets that have the same steps.
type PreviewedTable struct {
	Source string `json:"source"`
	// Table is the name at the source, as schema.name.
	Table   string   `json:"table"`
	Targets []string `json:"targets"`
	// Columns are the inferred and declared columns of a source of records, before any step.
	Columns []PreviewColumn `json:"columns,omitempty"`
	// Stages has the source's rows, and then the results of each step that gets some of them.
	Stages []PreviewStage `json:"stages"`
	// Messages are the rows after the last stage, as the next step would get them. They are only set
	// with PreviewRequest.Until.
	Messages []NodeMessage `json:"messages,omitempty"`
}

// PreviewColumn is a column of a source of records.
type PreviewColumn struct {
	Name string `json:"name"`
	// Type is spelled as in PipelineSource.Columns.
	Type string `json:"type"`
}

// PreviewStage has the rows of the source, or the results of a step.
type PreviewStage struct {
	// Step is a step's label, or "source". About describes the step.
	Step  string       `json:"step"`
	About string       `json:"about,omitempty"`
	Rows  []PreviewRow `json:"rows"`
}

// PreviewRow is a row of a stage.
type PreviewRow struct {
	// Number counts the source's rows from 1. A result has the number of its input, and a sum has 0.
	Number int    `json:"number"`
	Action string `json:"action" enum:"read,keep,change,drop,fail"`
	// Table and Row are empty for the actions drop and fail. Reason explains the latter.
	Table  string          `json:"table,omitempty"`
	Row    json.RawMessage `json:"row,omitempty"`
	Reason string          `json:"reason,omitempty"`
}

// PreviewPipeline runs the first rows of a pipeline's tables through its steps, and writes nothing.
func (c *Client) PreviewPipeline(ctx context.Context, in PreviewRequest) (out *PipelinePreview, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/pipeline-previews", in, &out)
	return out, err
}
