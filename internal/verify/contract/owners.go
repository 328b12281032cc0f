package contract

import (
	"context"
	"maps"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

const (
	// PipelineKey tells a sink the name of its pipeline. WithPipeline adds it to the config of each
	// task and call, so stored configs lack it. A sink without it neither records nor checks owners.
	PipelineKey = connectors.PipelineKey
	// TakeOverKey has a target's take_over, separated by commas.
	TakeOverKey = "table.take.over"
)

// WithPipeline returns a sink's config with PipelineKey, unless pipeline is empty.
func WithPipeline(config map[string]string, pipeline string) map[string]string {
	if pipeline == "" {
		return config
	}
	out := map[string]string{}
	maps.Copy(out, config)
	out[PipelineKey] = pipeline
	return out
}

// Tokens splits a value of TakeOverKey.
func Tokens(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// TableReleaser is a sink that can give up its tables. The leader calls it on an unopened task.
type TableReleaser interface {
	// ReleaseTables applies guard.Owner.Release to the records of the config's pipeline.
	ReleaseTables(ctx context.Context, config map[string]string) error
}

// CutoverRecorder is a sink whose target records cut-overs. The leader calls it on an unopened task.
type CutoverRecorder interface {
	// RecordCutover applies guard.Owner.CutOver to the records of the connector's copies.
	RecordCutover(ctx context.Context, config map[string]string, step guard.OwnerState) error
	// CutoverTokens returns the tokens that take over those of the tables that have had a cut-over.
	CutoverTokens(ctx context.Context, config map[string]string, tables []CopiedTable) ([]string, error)
}
