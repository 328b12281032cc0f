package live

import (
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

const (
	SyncPoll = 100 * time.Millisecond
)

// SignalSync returns only refusals. A source that is too busy to answer gets the signal again in the next round.
func (s *Pipelines) SignalSync(ctx context.Context, p *stored.Pipeline, token int64) error {
	for _, m := range p.With(api.RoleSource) {
		if err := s.cluster.Signal(ctx, m.Name, TokenSignal(token)); err != nil && fault.KindOf(err) != fault.Unavailable {
			return err
		}
	}
	return nil
}

// TokenSignal returns the signal that makes a source write a barrier's token.
func TokenSignal(token int64) api.Signal {
	return SignalOf(connectors.SyncSignal, map[string]int64{"token": token})
}

// NewToken returns a token above all earlier ones of this leader, and above one that has passed. The
// clock of the previous leader may have been ahead.
func (s *Pipelines) NewToken(passed int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastToken = control.NextToken(max(s.lastToken, passed), time.Now())
	return s.lastToken
}

// TokenAbove returns a new token for all streams of a pipeline.
func (s *Pipelines) TokenAbove(o status.Observation) int64 {
	var passed int64
	for _, stream := range o.Streams() {
		passed = max(passed, stream.Marker.Passed)
	}
	return s.NewToken(passed)
}

// SignalOf returns a signal with a value as its JSON data.
func SignalOf(kind string, value any) api.Signal {
	data, _ := json.Marshal(value) // signals have only text and numbers
	return api.Signal{Type: kind, Data: data}
}
