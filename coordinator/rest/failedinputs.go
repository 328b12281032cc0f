package rest

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// gatherTime limits the wait for the failed inputs of other nodes.
const gatherTime = 10 * time.Second

func failedInputRoutes() []route {
	out := map[int]any{http.StatusOK: api.FailedInputs{}}
	return []route{
		{
			method: http.MethodGet, path: api.Prefix + "/pipelines/{pipeline}/failed-inputs", handle: failedInputs, out: out,
			about: "The latest changes and transactions on which a pipeline's functions have failed, with their values.",
		},
		{
			method: http.MethodGet, path: api.Prefix + "/node/failed-inputs/{connector}", handle: nodeFailedInputs, out: out,
			local: true, about: "The latest inputs on which a connector's function has failed on this node.",
		},
	}
}

func nodeFailedInputs(s *Server, r *http.Request) (int, any, error) {
	return http.StatusOK, &api.FailedInputs{Inputs: s.opts.FailedInputs.Of(seg(r, 4))}, nil
}

func failedInputs(s *Server, r *http.Request) (int, any, error) {
	gather := func(connector string) (*api.FailedInputs, error) { return s.gatherFailedInputs(r, connector) }
	out, err := s.opts.Herder.Pipelines().Operations.FailedInputs(r.Context(), seg(r, 3), gather)
	return http.StatusOK, out, err
}

func (s *Server) gatherFailedInputs(r *http.Request, connector string) (*api.FailedInputs, error) {
	nodes, err := s.opts.Nodes(r.Context())
	if err != nil {
		return nil, fault.New(fault.Unavailable, "This node cannot get the list of nodes: %v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), gatherTime)
	defer cancel()
	out := &api.FailedInputs{Inputs: s.opts.FailedInputs.Of(connector)}
	path := api.Prefix + "/node/failed-inputs/" + url.PathEscape(connector)
	var asking sync.WaitGroup
	var mu sync.Mutex // guards: out
	for _, n := range nodes {
		asking.Go(func() {
			var theirs api.FailedInputs
			err := s.toNode(ctx, r, http.MethodGet, n.REST, path, nil, &theirs)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				s.opts.Logger.Debug("cannot read the failed inputs of another node", "rest", n.REST, "err", err)
				out.Unreachable = append(out.Unreachable, n.REST)
				return
			}
			out.Inputs = append(out.Inputs, theirs.Inputs...)
		})
	}
	asking.Wait()
	return out, nil
}
