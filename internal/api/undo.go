package api

import (
	"context"
	"net/http"
)

// SavedRows describes a table of a target with the former rows of a copy.
type SavedRows struct {
	// Incident is the same for all rows that one cause has replaced.
	Incident string `json:"incident"`
	Target   string `json:"target"`
	// Table is the name at the source. Copy and SavedIn are names in the target.
	Table   string `json:"table"`
	Copy    string `json:"copy"`
	SavedIn string `json:"saved_in"`
	// Rows is the latest count. Counting means that the target may have saved more since.
	Rows     int64 `json:"rows"`
	Counting bool  `json:"counting,omitempty"`

	BeganUnixMS int64 `json:"began_unix_ms"`
	// ExpiresUnixMS is 0 for rows that stay. UndoneUnixMS is 0 unless the copy keeps rows of an
	// undo.
	ExpiresUnixMS int64 `json:"expires_unix_ms,omitempty"`
	UndoneUnixMS  int64 `json:"undone_unix_ms,omitempty"`
	// NewerRows counts the rows that the latest undo has left out, because their keys have had a
	// newer change. RefusedRows counts those that an index or a constraint of the copy has
	// rejected.
	NewerRows   int64 `json:"newer_rows,omitempty"`
	RefusedRows int64 `json:"refused_rows,omitempty"`
	// LeftOutKeys lists up to 20 keys of both. Only a role that may see records gets it.
	LeftOutKeys string `json:"left_out_keys,omitempty"`
	// NoUndo says why an undo leaves the whole table out. It is usually empty.
	NoUndo string `json:"no_undo,omitempty"`
}

// IncidentUndoRequest is the body of POST /millrace/v1/pipelines/{name}/undo.
type IncidentUndoRequest struct {
	// Incident is that of SavedRows. It may be empty if the pipeline has the rows of only one.
	Incident string `json:"incident,omitempty"`
	// Tables and Target limit the request. Without them, it is for all copies of the incident.
	Tables []string `json:"tables,omitempty"`
	Target string   `json:"target,omitempty"`
	// Discard drops the rows for good instead. Without Incident, it is for all incidents.
	Discard bool `json:"discard,omitempty"`
}

// Undone lists the saved rows that an IncidentUndoRequest was for, with its result.
type Undone struct {
	SavedRows []SavedRows `json:"saved_rows"`
}

// UndoIncident puts the saved rows of an incident back into their copies, which then keep them.
// It replaces no newer change.
func (c *Client) UndoIncident(ctx context.Context, name string, in IncidentUndoRequest) (out *Undone, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(name)+"/undo", in, &out)
	return out, err
}
