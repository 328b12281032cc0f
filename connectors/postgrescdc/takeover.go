package postgrescdc

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/takeover"
)

func (s *settings) setOwner(tc connectors.TaskContext) {
	s.owner = takeover.OwnerOf(tc)
	if s.standby != nil {
		s.standby.owner = s.owner
	}
}

// endOlderSessionsWith frees the slot and the table locks of a frozen worker, also on the standby.
func (s *settings) endOlderSessionsWith(ctx context.Context, c *conn) {
	s.owner.EndOlderPostgres(ctx, c.query)
	if s.standby != nil {
		s.standby.endOlderSessions(ctx)
	}
}

// endOlderSessions does so with a new connection. The task's next connection reports a failed login.
func (s *settings) endOlderSessions(ctx context.Context) {
	if c, err := s.dial(ctx); err == nil {
		defer c.close()
		s.endOlderSessionsWith(ctx, c)
	}
}
