package connectors

import (
	"context"
	"errors"
	"log/slog"

	"github.com/millrace/millrace/connectors/record"
)

// PreviewOf is a Plugin's Preview for sources whose tasks change nothing in the source before Committed: it runs a task
// from the beginning, stores no offset, and never calls Committed.
func PreviewOf(newTask func() SourceTask) func(context.Context, map[string]string, int) ([]record.Record, error) {
	return func(ctx context.Context, config map[string]string, most int) (out []record.Record, err error) {
		task := newTask()
		defer func() { err = errors.Join(err, task.Close()) }()
		if err := task.Open(ctx, SourceContext{
			Connector: config["name"], Tasks: 1, Epoch: 1, Config: config, Logger: slog.New(slog.DiscardHandler),
			Report: func(map[string]string) {}, Moved: func() {},
			Offset: func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
		}); err != nil {
			return nil, err
		}
		for len(out) < most {
			b, err := task.Poll(ctx)
			if err != nil {
				if ctx.Err() != nil { // there is no more for now
					err = nil
				}
				return out, err
			}
			out = append(out, b.Records...) // the batch is not released, so its memory stays valid
		}
		return out[:most], nil
	}
}
