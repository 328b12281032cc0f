package contract

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
)

// LogChecker is a source task that can tell, without running, whether its server still keeps the log
// that it has not read.
type LogChecker interface {
	// CheckLog returns a finding if that log is lost, will soon be, or has grown large. unreadFor is
	// how long the source has not run.
	CheckLog(ctx context.Context, config map[string]string, unreadFor time.Duration) ([]connectors.Finding, error)
}

// LogMeter is a source task whose server retains log for it, also while no task runs.
type LogMeter interface {
	// RetainedLog connects, and returns the size of that log.
	RetainedLog(ctx context.Context, config map[string]string) (bytes int64, err error)
}
