package rest

import (
	"net/http"

	"github.com/millrace/millrace/internal/api"
)

// operationRoutes are what people do when something has failed.
func operationRoutes() []route {
	const at = api.Prefix + "/connectors/{connector}"
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	return []route{
		{
			method: http.MethodPost, path: api.Prefix + "/restart-failed", handle: restartFailed, out: ok(api.Restarted{}),
			about: "Restart all connectors and tasks that have failed.",
		},
		{
			method: http.MethodPost, path: at + "/skip", handle: skip, in: api.SkipRequest{}, out: ok([]api.SkippedRecord{}),
			about: "Let the failed tasks of a sink or transform continue after the record at which each has failed.",
		},
		{
			method: http.MethodPost, path: at + "/offsets/preview", handle: previewOffsets, in: api.Offsets{},
			out:   ok(api.OffsetsPreview{}),
			about: "Preview of changing offsets. A body without offsets previews deleting all of them.",
		},
	}
}

func restartFailed(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.ConnectorManager.RestartFailed(r.Context())
	return http.StatusOK, out, err
}

func skip(s *Server, r *http.Request) (int, any, error) {
	var in api.SkipRequest
	if r.ContentLength != 0 {
		if err := body(r, &in); err != nil {
			return 0, nil, err
		}
	}
	out, err := s.opts.Herder.RecordSkipper.Skip(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func previewOffsets(s *Server, r *http.Request) (int, any, error) {
	var in api.Offsets
	if r.ContentLength != 0 {
		if err := body(r, &in); err != nil {
			return 0, nil, err
		}
	}
	out, err := s.opts.Herder.OffsetManager.PreviewOffsets(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}
