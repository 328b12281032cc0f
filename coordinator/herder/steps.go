package herder

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/api"
)

// Previewer shows rows before and after the steps of a pipeline. A Prover may be one.
type Previewer interface {
	Preview(ctx context.Context, in api.PreviewRequest) (*api.PipelinePreview, error)
}

// StepRun returns the run of a pipeline's function with the current version, and the live workers.
// Workers that already run the function come first. keys is the step's config.
func (tn *TrialRunner) StepRun(keys map[string]string) (run *api.NodeRun, workers []string, err error) {
	run = &api.NodeRun{Name: "step", Config: keys}
	if name := keys[functionPrefix+"name"]; name != "" {
		if run, workers, err = tn.run(&api.TrialRun{Function: name, Changes: keys}); err != nil {
			return nil, nil, err
		}
	}
	if workers = tn.workersFor(workers); len(workers) == 0 {
		return nil, nil, errors.New("no worker is running")
	}
	return run, workers, nil
}
