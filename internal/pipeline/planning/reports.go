package planning

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// PlanReports adds the errors and warnings of the carrier's targets to a plan.
func (s *Planner) PlanReports(ctx context.Context, spec api.PipelineSpec, plan *api.PipelinePlan) {
	if len(spec.Reports) == 0 {
		return
	}
	carrier := definition.CarrierSpec(spec, s.cluster.TopicPrefix())
	c, err := s.reviser.Prepare(ctx, carrier)
	if err == nil && c.Old.Index != 0 && s.live.CarrierOf(spec.Name) == nil {
		err = fmt.Errorf("the reports need the name of the pipeline %s; rename or delete it", carrier.Name)
	}
	if err != nil {
		plan.Problems = append(plan.Problems, api.PipelineProblem{
			Severity: api.SeverityError, Code: string(connectors.CodeInvalidConfig), Field: "reports", Message: err.Error(),
		})
		return
	}
	for _, p := range s.PlanChange(ctx, c).Problems {
		if p.Part != carrier.Sources[0].Name && p.Severity != api.SeverityNote { // the topic may not exist yet
			p.Part, p.Field = carrier.Name+"/"+p.Part, strings.Replace(p.Field, "targets", "reports", 1)
			plan.Problems = append(plan.Problems, p)
		}
	}
}
