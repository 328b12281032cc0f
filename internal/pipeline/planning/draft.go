package planning

import (
	"context"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Draft returns the stored pipeline with a name, or else the pipeline that a spec would give. It
// stores nothing.
func (s *Planner) Draft(ctx context.Context, name string, spec *api.PipelineSpec) (*stored.Pipeline, error) {
	switch {
	case (name == "") == (spec == nil):
		return nil, fault.New(fault.Invalid, "The request needs either the name of a pipeline or a spec")
	case spec == nil:
		return s.live.Get(name)
	}
	c, err := s.reviser.Prepare(ctx, *spec)
	if err != nil {
		return nil, err
	}
	return c.Next, nil
}
