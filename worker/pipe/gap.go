package pipe

import (
	"context"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// checkGap fails if a pipeline's step has missed records. Output proves an earlier read.
func checkGap(ctx context.Context, d runner.Deps, admin *kafka.Admin, output string, in runner.Input) (err error) {
	if d.Pipeline == "" {
		return nil
	}
	notes := runner.NewNotes(d, admin)
	defer notes.Close()
	if in.Notes, err = notes.Load(ctx); err != nil {
		return err
	}
	in.WasRead = func(_ kafka.TopicPartition, since uint64) (bool, error) {
		if since > 0 { // the output may be older than a user's reset
			return false, nil
		}
		ends, err := admin.ListOffsets(ctx, output, kafka.Latest)
		return ends[kafka.TopicPartition{Topic: output}] > 0, err
	}
	return d.CheckGap(ctx, admin, in)
}
