package rest

import (
	"net/http"
	"strconv"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// historyRoutes are those of what users changed.
func historyRoutes() []route {
	const get, post, at = http.MethodGet, http.MethodPost, api.Prefix + "/cluster/history"
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	return []route{
		{
			method: get, path: at, handle: changes, about: "Changes by users, newest first: user, time and changed keys.",
			query: []param{
				{name: "name", about: "Only changes of this connector, function or node."},
				{name: "before", about: "Only changes with a lower id."},
				{name: "limit", about: "Largest number of changes, up to 1000. Default: 100."},
			},
			out: ok(api.Changes{}),
		},
		{
			method: get, path: at + "/{change}/undo", handle: undo(false), about: "Preview of undoing a change.",
			out: ok(api.Undo{}),
		},
		{
			method: post, path: at + "/{change}/undo", handle: undo(false), in: api.UndoRequest{}, out: ok(api.Undo{}),
			about: "Undo a change: restore the previous config, create a deleted connector again, or delete a created connector.",
		},
		{
			method: get, path: at + "/{change}/return", handle: undo(true), out: ok(api.Undo{}),
			about: "Preview of returning to the config as it was after a change.",
		},
		{
			method: post, path: at + "/{change}/return", handle: undo(true), in: api.UndoRequest{}, out: ok(api.Undo{}),
			about: "Return to the config as it was after a change.",
		},
	}
}

// number reads a query parameter that is a number; 0: it is not there.
func number(r *http.Request, name string) (uint64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, fault.New(fault.Invalid, "%s must be a number, not %q", name, text)
	}
	return n, nil
}

func changes(s *Server, r *http.Request) (int, any, error) {
	q := api.ChangesQuery{Name: r.URL.Query().Get("name")}
	before, err := number(r, "before")
	if err != nil {
		return 0, nil, err
	}
	limit, err := number(r, "limit")
	if err != nil {
		return 0, nil, err
	}
	q.Before, q.Limit = before, int(min(limit, 1000))
	return http.StatusOK, s.visibleChanges(s.rights(r), q), nil
}

// undo tells what taking a change back means, and does it on POST.
func undo(back bool) handler {
	return func(s *Server, r *http.Request) (int, any, error) {
		id, err := strconv.ParseUint(seg(r, 4), 10, 64)
		if err != nil {
			return 0, nil, fault.New(fault.NotFound, "HTTP 404 Not Found")
		}
		var do *api.UndoRequest
		if r.Method == http.MethodPost {
			do = &api.UndoRequest{}
			if r.ContentLength != 0 {
				if err := body(r, do); err != nil {
					return 0, nil, err
				}
			}
		}
		u, err := s.opts.Herder.ChangeHistory.Undo(r.Context(), id, back, do)
		return http.StatusOK, u, err
	}
}
