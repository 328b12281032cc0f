package cli

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// readTable returns the first rows of a pipeline's table, as the function's step would get them.
func (s *devSession) readTable(ctx context.Context, c *client) (<-chan arrival, error) {
	p, err := c.api().Pipeline(ctx, s.pipeline)
	if err != nil {
		return nil, err
	}
	until, err := ownStep(&p.Spec, s.step, filepath.Base(s.dir))
	if err != nil {
		return nil, err
	}
	s.adoptHandler(ctx, c, until)
	s.destination = slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool { return t.Function == until })
	preview, err := c.api().PreviewPipeline(ctx, api.PreviewRequest{
		Pipeline: s.pipeline, Table: s.table, Rows: s.last, Until: until,
	})
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(preview.Tables, func(t api.PreviewedTable) bool { return len(t.Messages) > 0 })
	if at < 0 {
		return nil, fault.New(fault.NotFound, "no row of table %s reaches the function: the table is empty, or "+
			"earlier steps drop its first rows; see millrace pipeline preview %s", s.table, s.pipeline)
	}
	var rows []kafka.Fetched
	for _, m := range preview.Tables[at].Messages {
		row := kafka.Fetched{
			Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Key: m.Key, Value: m.Value, TimestampMS: m.TimestampMS,
		}
		for _, h := range m.Headers {
			row.Headers = append(row.Headers, kafka.Header(h))
		}
		rows = append(rows, row)
	}
	return s.only(rows), nil
}

// ownStep returns the step for which the folder stands: the given one, the function with the
// folder's name, or the only function. Without functions, that name selects the end of all steps.
func ownStep(spec *api.PipelineSpec, given, folder string) (string, error) {
	var names, labels []string
	for _, t := range spec.Targets {
		names = append(names, t.Function)
		for _, step := range (&stored.Pipeline{Spec: *spec}).Route("", cmp.Or(t.Name, api.RoleTarget)) {
			names, labels = append(names, step.Function), append(labels, step.Label)
		}
	}
	names = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(s string) bool { return s == "" })
	switch {
	case slices.Contains(names, given) || slices.Contains(labels, given):
		return given, nil
	case given != "":
		return "", fault.New(fault.Invalid, "pipeline %s has no function or step %q: see millrace pipeline get %s",
			spec.Name, given, spec.Name)
	case len(names) == 0 || slices.Contains(names, folder):
		return folder, nil
	case len(names) == 1:
		return names[0], nil
	}
	return "", fault.New(fault.Invalid, "pipeline %s has the functions %s: name this one with --step", spec.Name,
		strings.Join(names, ", "))
}
