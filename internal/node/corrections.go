package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/operations"
	"github.com/millrace/millrace/internal/verify/pipelinecheck"
)

// upgradedCopies implements upgrade.Copies.
type upgradedCopies struct {
	workers  jobWorkers
	checks   *pipelinecheck.Service
	operator *operations.Operator
}

func (c upgradedCopies) Compare(ctx context.Context, pipeline string, tables []string) ([]api.TableProof, error) {
	workers, isComplete := c.workers.Workers(nil)
	for _, w := range workers {
		if w.OtherRelease {
			return nil, fmt.Errorf("node %s runs another release", w.ID)
		}
	}
	if !isComplete {
		return nil, errors.New("some workers have not reported yet")
	}
	check, err := c.checks.StartCheck(ctx, pipeline, api.StartCheck{Tables: tables})
	for err == nil && !check.Done {
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return nil, errors.Join(err, c.checks.StopCheck(pipeline, check.ID))
		}
		check, err = c.checks.Check(pipeline, check.ID)
	}
	if err != nil {
		return nil, err
	}
	if check.Error != "" && len(check.Tables) == 0 { // a table that differs sets the error too
		return nil, errors.New(check.Error)
	}
	return check.Tables, nil
}

func (c upgradedCopies) Reload(ctx context.Context, pipeline, table string) error {
	_, err := c.operator.ChangeTable(ctx, pipeline, api.TableAction{Action: "reload", Table: table})
	return err
}
