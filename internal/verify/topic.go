package verify

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka/ledger"
)

// Topic compares a topic with its ledger, and a few times more while transactions are on their way:
// each time only what is new.
func Topic(ctx context.Context, audit *ledger.Auditor) (*api.Audit, error) {
	for try := 0; ; try++ {
		if err := audit.Round(ctx); err != nil {
			return nil, err
		}
		if r := audit.Report(); r.Pending == 0 || try == 4 {
			return r, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
}
