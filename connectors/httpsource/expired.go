package httpsource

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// isRefusedPlace reports whether an API has refused a request for its parameters, and not for its login.
func isRefusedPlace(err error) bool {
	refusals := []int{http.StatusBadRequest, http.StatusNotFound, http.StatusGone, http.StatusUnprocessableEntity}
	refusal, ok := errors.AsType[*webclient.StatusError](err)
	return ok && slices.Contains(refusals, refusal.Status)
}

// mayHaveExpired reports whether an error can mean that the position's cursor or link has expired.
func (s *source) mayHaveExpired(p *position, err error) bool {
	return (s.mode == modeCursor || s.mode == modeLink) && p.At != s.start && isRefusedPlace(err)
}

// relocate reads the pages from the first one, and returns a new position behind the last item that was
// delivered. refusal is the API's answer to the old position.
func (s *source) relocate(ctx context.Context, old *position, refusal error) (*position, error) {
	p, visited := &position{Mode: s.mode, At: s.start}, map[string]bool{}
	for more := old.Last != ""; more && !visited[p.At] && p.At != old.At; {
		visited[p.At] = true
		resp, err := s.ask(ctx, p)
		if resp == nil {
			return nil, errors.Join(refusal, err)
		}
		items, next, hasNext, err := s.advance(p, resp)
		if err != nil {
			return nil, err
		}
		for i, item := range items {
			if mark(item) == old.Last {
				s.log.Info("the API has refused the stored page; the source has found its last item again", "err", refusal)
				return &position{Mode: s.mode, At: p.At, Seen: i + 1, Last: old.Last}, nil
			}
		}
		p, more = next, hasNext
	}
	err := fmt.Errorf("the API refuses the stored page, and the source cannot find its last item again: %w", refusal)
	return nil, connectors.WithCode(err, connectors.CodePositionLost, connectors.ActionReload)
}
