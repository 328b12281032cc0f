package planning

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// PrepareReverse is Reviser.Prepare for a pipeline back. The user's --reverse is the take-over of the
// originals that an earlier cut-over has handed to the application.
func (s *Planner) PrepareReverse(ctx context.Context, spec api.PipelineSpec, copies Copies) (*revision.Change, error) {
	c, err := s.reviser.Prepare(ctx, spec)
	if err != nil {
		return nil, err
	}
	var originals []contract.CopiedTable
	for _, t := range copies.Originals {
		originals = append(originals, contract.CopiedTable{Schema: t.Schema, Name: t.Name})
	}
	// After an error, the plan names the missing grants.
	_ = stored.CallAs(c.Next.With(api.RoleTarget)[0],
		func(sink contract.CutoverRecorder, config definition.Settings) (err error) {
			spec.Targets[0].TakeOver, err = sink.CutoverTokens(ctx, config, originals)
			return err
		})
	return s.reviser.Prepare(ctx, spec)
}

// Copies describes the tables of a SQL target.
type Copies struct {
	// Target is the name in the spec.
	Target string
	// Originals has the source's table of each copy. Existing has all tables of the target.
	Originals map[definition.TableName]definition.TableName
	Existing  []definition.TableName
	// SameEngine means that the pipeline back can follow migrations.
	SameEngine bool
}

// surveyRefused adds the tables of a source that has failed its check. The plan of a pipeline back
// then names the missing grants of both ends at once.
func (p *planRun) surveyRefused(ctx context.Context, m stored.Member) {
	known := len(p.out.Problems)
	// The check has reported the errors and findings of the server.
	_ = m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
		return p.survey(ctx, m, plugin, resolved)
	})
	ofTables := slices.DeleteFunc(p.out.Problems[known:], func(x api.PipelineProblem) bool { return x.Table == "" })
	p.out.Problems = p.out.Problems[:known+len(ofTables)]
}
