package rest

import (
	"net/http"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/verify/rowtrace"
)

// traceRoutes follow single changes through a pipeline.
func traceRoutes() []route {
	const one = api.Prefix + "/pipelines/{pipeline}"
	return []route{
		{
			method: http.MethodGet, path: one + "/trace", handle: traceRow, out: map[int]any{http.StatusOK: api.RowTrace{}},
			about: "The recent changes of a row, and what has become of each in every target.",
			query: []param{
				{name: "table", about: "The table at the source, as name or schema.name."},
				{name: "key", about: "The key's value, or COLUMN=VALUE pairs with commas between them."},
				{name: "source", about: "Only this source."},
			},
		},
		{
			method: http.MethodGet, path: one + "/deliveries", handle: listDeliveries,
			out:   map[int]any{http.StatusOK: api.Deliveries{}},
			about: "The recent deliveries of the targets of events, with the receivers' answers.",
			query: []param{{name: "target", about: "Only this target."}},
		},
	}
}

func traceRow(s *Server, r *http.Request) (int, any, error) {
	name, query := seg(r, 3), r.URL.Query()
	out, err := s.opts.Herder.RowTracer.Trace(r.Context(), rowtrace.Request{
		Pipeline: name, Source: query.Get("source"), Table: query.Get("table"), Key: query.Get("key"),
		SeesSource: s.rights(r).Everywhere(login.Administer),
	})
	return http.StatusOK, out, err
}

func listDeliveries(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.RowTracer.Deliveries(r.Context(), seg(r, 3), r.URL.Query().Get("target"))
	return http.StatusOK, out, err
}
