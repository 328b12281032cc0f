package rest

import (
	"net/http"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// checkRoutes run comparisons, cut-overs and previews of pipelines.
func checkRoutes() []route {
	const at = api.Prefix + "/pipelines/{pipeline}/checks"
	return []route{
		{
			method: http.MethodPost, path: at, handle: withProver(startCheck), in: api.StartCheck{},
			out:   map[int]any{http.StatusAccepted: api.Check{}},
			about: "Compare the tables of a pipeline with their copies. Optionally repair them, or cut over.",
		},
		{
			// Only admins may send it, because it shows rows before their masks. The role records sees
			// only topics.
			method: http.MethodPost, path: api.Prefix + "/pipeline-previews", handle: withProver(previewPipeline),
			in: api.PreviewRequest{}, out: map[int]any{http.StatusOK: api.PipelinePreview{}},
			about: "The first rows of a pipeline's tables, before and after each step. Nothing is written.",
		},
		{
			method: http.MethodGet, path: at + "/{check}", handle: withProver(showCheck),
			out: map[int]any{http.StatusOK: api.Check{}}, about: "The progress or result of a comparison or cut-over.",
		},
		{
			method: http.MethodDelete, path: at + "/{check}", handle: withProver(stopCheck),
			out: map[int]any{http.StatusNoContent: nil}, about: "Stop a comparison or cut-over.",
		},
	}
}

type checkHandler func(*Server, herder.Prover, *http.Request) (int, any, error)

func withProver(handle checkHandler) func(*Server, *http.Request) (int, any, error) {
	return func(s *Server, r *http.Request) (int, any, error) {
		if p := s.opts.Herder.ComparisonRunner.Prover(); p != nil {
			return handle(s, p, r)
		}
		return 0, nil, fault.New(fault.Unavailable, "This node cannot compare tables")
	}
}

func startCheck(_ *Server, p herder.Prover, r *http.Request) (int, any, error) {
	var in api.StartCheck
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	c, err := p.StartCheck(r.Context(), seg(r, 3), in)
	return http.StatusAccepted, c, err
}

func previewPipeline(_ *Server, p herder.Prover, r *http.Request) (int, any, error) {
	var in api.PreviewRequest
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	previewer, ok := p.(herder.Previewer)
	if !ok {
		return 0, nil, fault.New(fault.Unavailable, "This node cannot preview pipelines")
	}
	out, err := previewer.Preview(r.Context(), in)
	return http.StatusOK, out, err
}

func showCheck(s *Server, p herder.Prover, r *http.Request) (int, any, error) {
	c, err := p.Check(seg(r, 3), seg(r, 5))
	if err == nil && !s.seesRecords(r) {
		for i := range c.Tables {
			c.Tables[i].Keys = nil
		}
	}
	return http.StatusOK, c, err
}

func stopCheck(_ *Server, p herder.Prover, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, p.StopCheck(seg(r, 3), seg(r, 5))
}
