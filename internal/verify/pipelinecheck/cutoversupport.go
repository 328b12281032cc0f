package pipelinecheck

import (
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// CanCutOver reports whether a pipeline's systems support a cut-over. It connects to none of them.
func (*Service) CanCutOver(p *stored.Pipeline) bool {
	return slices.ContainsFunc(p.With(api.RoleTarget), takesCutover) &&
		!slices.ContainsFunc(p.With(api.RoleSource), lacksSQL)
}
