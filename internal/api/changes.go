package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// Changes answers GET /millrace/v1/cluster/history: what users changed, newest first.
type Changes struct {
	Changes []Change `json:"changes"`
	// More: older ones match, too. Ask for those before the last one's id.
	More bool `json:"more"`
}

// Change is one change by REST, the console or the command line.
type Change struct {
	ID       uint64 `json:"id"`
	AtUnixMS int64  `json:"at_unix_ms"`
	// User is empty where nodes ask for no login. Node is the one that got the request, from Address.
	User    string `json:"user"`
	Node    string `json:"node"`
	Address string `json:"address"`
	Kind    string `json:"kind" enum:"created,config,deleted,state,restarted,offsets,function,function_deleted,drained,undrained,node_removed,restored,pipeline,other"`
	// Name of the connector, function or node.
	Name string `json:"name"`
	// Diff has the keys that differ. Secrets are hidden.
	Diff   []KeyChange `json:"diff"`
	Detail string      `json:"detail,omitempty"`
	// Undoes is the id of the change that this one took back.
	Undoes uint64 `json:"undoes,omitempty"`
	// Undoable: it can be taken back, as far as the kind tells.
	Undoable bool `json:"undoable"`
}

// KeyChange is a key of a config before and after. A value that is missing was or is not set.
type KeyChange struct {
	Key string  `json:"key"`
	Old *string `json:"old"`
	New *string `json:"new"`
}

// Undo tells what taking a change back means now, or has done.
type Undo struct {
	Change uint64 `json:"change"`
	Name   string `json:"name"`
	Action string `json:"action" enum:"config,create,delete,state,drain,undrain,none"`
	// Text says in sentences what happens.
	Text []string    `json:"text"`
	Diff []KeyChange `json:"diff"`
	// Problems are what is wrong with the old config today: the change can't be taken back while there are any.
	Problems []string `json:"problems"`
	// State changes with the connector's config. Who sends it along undoes only what this preview shows.
	State uint64 `json:"state"`
}

// UndoRequest is the body that takes a change back.
type UndoRequest struct {
	State uint64 `json:"state"`
}

// ChangesQuery selects changes. Its zero value selects the newest ones of all.
type ChangesQuery struct {
	// Name of a connector, function or node.
	Name string
	// Before is the id that all must be below; 0: none.
	Before uint64
	// Limit is how many; 0: 100.
	Limit int
}

// Changes returns what users changed, newest first.
func (c *Client) Changes(ctx context.Context, q ChangesQuery) (out *Changes, err error) {
	v := url.Values{}
	if q.Name != "" {
		v.Set("name", q.Name)
	}
	if q.Before > 0 {
		v.Set("before", strconv.FormatUint(q.Before, 10))
	}
	if q.Limit > 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	err = c.Do(ctx, http.MethodGet, clusterPath+"/history?"+v.Encode(), nil, &out)
	return out, err
}

// undoPath is that of undo, or of going back to the config that a change left.
func undoPath(change uint64, back bool) string {
	verb := "undo"
	if back {
		verb = "return"
	}
	return fmt.Sprintf("%s/history/%d/%s", clusterPath, change, verb)
}

// PreviewUndo tells what Undo would do.
func (c *Client) PreviewUndo(ctx context.Context, change uint64, back bool) (out *Undo, err error) {
	err = c.Do(ctx, http.MethodGet, undoPath(change, back), nil, &out)
	return out, err
}

// Undo takes a change back, or with back returns to the config that the change left. state is that of the preview.
func (c *Client) Undo(ctx context.Context, change uint64, back bool, state uint64) (out *Undo, err error) {
	err = c.Do(ctx, http.MethodPost, undoPath(change, back), UndoRequest{State: state}, &out)
	return out, err
}
