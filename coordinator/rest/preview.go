package rest

import (
	"context"
	"net/http"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
)

// sourceRoutes look into a source before its connector exists. They are POST requests, which readers may not send: the
// config in the body can name any server.
func sourceRoutes() []route {
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	return []route{
		{
			method: http.MethodPost, path: api.Prefix + "/preview", handle: ofConfig((*herder.SourcePreviewer).Preview),
			about: "The first records that a new source would write. Nothing is written, and nothing stays in the source.",
			in:    api.GivenConfig{}, out: ok(api.Preview{}),
		},
		{
			method: http.MethodPost, path: api.Prefix + "/tables",
			about:  "The tables that a source could capture. The config only needs to say how to connect.",
			handle: ofConfig((*herder.SourcePreviewer).SourceTables),
			in:     api.GivenConfig{}, out: ok(api.SourceTables{}),
		},
	}
}

// ofConfig answers with what the herder finds for the config in the body.
func ofConfig[T any](
	find func(*herder.SourcePreviewer, context.Context, map[string]string) (*T, error),
) handler {
	return func(s *Server, r *http.Request) (int, any, error) {
		var in api.GivenConfig
		if err := body(r, &in); err != nil {
			return 0, nil, err
		}
		given, nulls, err := scalars(in)
		if err == nil {
			err = herder.NoNulls(nulls)
		}
		if err != nil {
			return 0, nil, err
		}
		out, err := find(s.opts.Herder.SourcePreviewer, r.Context(), given)
		return http.StatusOK, out, err
	}
}
