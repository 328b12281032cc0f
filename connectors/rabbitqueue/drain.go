package rabbitqueue

import (
	"context"
	"time"
)

// Drain implements connectors.Drainer. The server tells no client where a stream ends.
func (s *source) Drain() bool {
	s.draining, s.drainedAt, s.emptied = !s.stream, 0, false
	return s.draining
}

// quietTime is how long a message that the client has received may take to reach Poll.
const quietTime = 100 * time.Millisecond

// awaitDrain returns a channel that receives when the messages that the queue had at a Drain have
// been polled, unless another message arrives first. On a busy queue, these are the waiting ones
// and at most a prefetch of those on their way. The channel is nil while there are more.
func (s *source) awaitDrain(ctx context.Context) (<-chan time.Time, error) {
	if !s.draining {
		return nil, nil
	}
	if s.emptied {
		return time.After(quietTime), nil
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	defer s.link.bounded(limited)()
	q, err := s.link.ch.QueueDeclarePassive(s.name, true, false, false, false, nil)
	if err != nil {
		return nil, s.link.explain(err)
	}
	if s.drainedAt == 0 {
		s.drainedAt = s.polled + uint64(q.Messages) + uint64(s.v.Int(Prefetch))
	}
	if q.Messages > 0 {
		return nil, nil
	}
	// That reply can overtake the last deliveries. The reply to a second request follows them.
	if _, err := s.link.ch.QueueDeclarePassive(s.name, true, false, false, false, nil); err != nil {
		return nil, s.link.explain(err)
	}
	s.emptied = true
	return time.After(quietTime), nil
}
