package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	pipelinefile "github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
)

// splitFiles separates the files of pipelines from those of connectors.
func splitFiles(files []string) (pipelines, connectors []string) {
	for _, file := range files {
		var text []byte
		// A pipe can be read only once. The reader of connectors reports errors.
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && filepath.Ext(file) != ".properties" {
			text, _ = os.ReadFile(file)
		}
		if pipelinefile.IsFile(text) {
			pipelines = append(pipelines, file)
		} else {
			connectors = append(connectors, file)
		}
	}
	return pipelines, connectors
}

// planPipelines returns a step for each valid file, and the problems of the other files.
func (c *client) planPipelines(ctx context.Context, files []string) (steps []step, bad []problem, err error) {
	owner := map[string]string{}
	for _, file := range files {
		spec, text, err := readPipeline(nil, file)
		if err == nil && owner[spec.Name] != "" {
			err = fmt.Errorf("%s and %s both define %s", owner[spec.Name], file, spec.Name)
		}
		if err != nil {
			bad = append(bad, problem{Key: "pipeline", Message: err.Error()})
			continue
		}
		owner[spec.Name] = file
		plan, err := c.planWithLines(ctx, spec, text)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", file, err)
		}
		if err := planning.Refusal(plan); err != nil && plan.Action != api.PlanUnchanged {
			bad = append(bad, problem{File: file, Key: "pipeline", Message: err.Error()})
		}
		steps = append(steps, step{
			Pipeline: spec.Name, File: file, Action: plan.Action, Changes: plan.Changes, Problems: plan.Problems, spec: spec,
			plan: plan,
		})
	}
	return steps, bad, nil
}

// prunePipelines adds a step that deletes each pipeline without a file. It removes the connectors of all pipelines from
// have, because they have no files of their own.
func (c *client) prunePipelines(ctx context.Context, steps []step, have map[string]api.Expanded) ([]step, error) {
	list, err := c.api().Pipelines(ctx)
	if fault.KindOf(err) == fault.NotFound { // Kafka Connect
		return steps, nil
	} else if err != nil {
		return nil, err
	}
	wanted := map[string]bool{}
	for _, s := range steps {
		wanted[s.Pipeline] = true
	}
	for _, p := range list.Pipelines {
		for _, member := range p.Pipeline.Connectors {
			delete(have, member.Name)
		}
		if name := p.Pipeline.Spec.Name; !wanted[name] {
			steps = append(steps, step{Pipeline: name, Action: "delete", Changes: []api.KeyChange{}})
		}
	}
	return steps, nil
}

func (c *client) applyPipeline(cmd *cobra.Command, s step, discards, keepsSlots api.PipelineOption) error {
	if s.Action == "delete" {
		deleted, err := c.api().DeletePipeline(cmd.Context(), s.Pipeline, false, discards, keepsSlots)
		if err == nil {
			showLeftovers(cmd.ErrOrStderr(), deleted.Leftovers)
		}
		return err
	}
	stored, err := c.api().PutPipeline(cmd.Context(), s.spec, discards)
	if err == nil {
		showLeftovers(cmd.ErrOrStderr(), stored.Leftovers)
	}
	return err
}
