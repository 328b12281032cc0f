package mysqlcdc

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// CheckLog implements contract.LogChecker.
func (*source) CheckLog(ctx context.Context, config map[string]string, unreadFor time.Duration,
) ([]connectors.Finding, error) {
	s, problems := parseSettings("", config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	log, err := c.retention(ctx)
	if err != nil || log.kept == 0 || unreadFor < log.kept/2 {
		return nil, err
	}
	return []connectors.Finding{{
		Code: connectors.CodeLogRetention, Fix: "Or run " + log.fix(max(shortestRetention, 2*log.kept)) + ".",
		Message: fmt.Sprintf("The source has not run for %v, and the server %v.", unreadFor.Round(time.Second), log),
	}}, nil
}
