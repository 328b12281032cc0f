package pipeline

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// releaseTime bounds the wait for a target that is down when its pipeline is deleted.
const releaseTime = 10 * time.Second

var takeOverToken = regexp.MustCompile(`^t[0-9a-f]{10}(-[0-9a-f]{6})?$`)

func (t target) checkTakeOver(path string) error {
	for _, token := range t.TakeOver {
		if !takeOverToken.MatchString(token) {
			return invalid(path+".take_over", "%q is no token; leave the setting out, and the plan names the tokens", token)
		}
	}
	return nil
}

// WithOwner returns one of a sink's configs with the name of its pipeline.
func (m Member) WithOwner(c map[string]string) map[string]string {
	pipeline, _, _ := strings.Cut(m.Name, ".")
	return contract.WithPipeline(c, pipeline)
}

// callAs calls f with a sink's task and config, if the task implements T.
func callAs[T any](m Member, f func(task T, config settings) error) error {
	return m.call(func(p *connectors.Plugin, resolved settings) error {
		if task, ok := pairing.TaskOf(p).(T); ok {
			return f(task, m.WithOwner(resolved))
		}
		return nil
	})
}

// RecordCutover records a step of the cut-over in a target that is a SQL mirror.
func (m Member) RecordCutover(ctx context.Context, step guard.OwnerState) error {
	return callAs(m, func(sink contract.CutoverRecorder, c settings) error {
		if len(contract.LayoutOf(sink, c).Current) > 0 {
			return nil
		}
		return sink.RecordCutover(ctx, c, step)
	})
}

// releaseTables tells the targets that a pipeline was deleted. It must run before cleanTargets.
func releaseTables(ctx context.Context, p *Pipeline) (left []api.Leftover) {
	for _, m := range p.With(api.RoleTarget) {
		if m.AsTarget().Events || m.AsTarget().Log {
			continue
		}
		if err := m.releaseTables(ctx, p.CutOver); err != nil {
			left = append(left, api.Leftover{
				Message: fmt.Sprintf("The target %q still records the pipeline as the owner of its tables: %v", m.Part, err),
				Fix:     "A pipeline with another name needs the take_over that its plan names.",
			})
		}
	}
	return left
}

func (m Member) releaseTables(ctx context.Context, cutOver bool) error {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	if cutOver { // it may have failed, or an earlier release has made it
		if err := m.RecordCutover(ctx, guard.HandedOver); err != nil {
			return err
		}
	}
	return callAs(m, func(sink contract.TableReleaser, c settings) error { return sink.ReleaseTables(ctx, c) })
}

// ownedTables are the planned tables that a target refuses for one reason.
type ownedTables struct {
	part, severity string
	finding        connectors.Finding
	names          []string
}

// noteOwned takes the findings of owners from those of a copy, and returns the rest. A refusal is
// only a warning if the change leaves the copy alone.
func (p *planner) noteOwned(m Member, c api.PlannedCopy, all []connectors.Finding) (rest []connectors.Finding) {
	severity := api.SeverityWarning
	if c.Load || p.old.member(m.Name).Name == "" {
		severity = api.SeverityError
	}
	for _, f := range all {
		if f.Code != connectors.CodeTableOwned {
			rest = append(rest, f)
			continue
		}
		at := slices.IndexFunc(p.owned, func(o ownedTables) bool {
			return o.part == m.Part && o.severity == severity && o.finding == f
		})
		if at < 0 {
			at, p.owned = len(p.owned), append(p.owned, ownedTables{part: m.Part, severity: severity, finding: f})
		}
		p.owned[at].names = append(p.owned[at].names, c.Name)
	}
	return rest
}

func (p *planner) addOwned() {
	for _, o := range p.owned {
		o.finding.Message += ": " + enumerate(o.names) + "."
		p.add(o.severity, o.part, o.finding)
	}
}

// recordDecides reports whether the target's record settles a table's collision with another
// pipeline: the table exists, and this pipeline takes tables over, or has the table already.
func (p *planner) recordDecides(t target, table api.PlannedTable) bool {
	return slices.ContainsFunc(table.Copies, func(c api.PlannedCopy) bool {
		continues := !c.Load && !c.Repair
		return c.Target == t.Name && c.Exists && (len(t.TakeOver) > 0 || continues)
	})
}

// prepareReverse is prepare for a pipeline back. The user's --reverse is the take-over of the
// originals that an earlier cut-over has handed to the application.
func (s *Service) prepareReverse(ctx context.Context, spec api.PipelineSpec, copies Copies) (*change, error) {
	c, err := s.prepare(ctx, spec)
	if err != nil {
		return nil, err
	}
	var originals []contract.CopiedTable
	for _, t := range copies.Originals {
		originals = append(originals, contract.CopiedTable{Schema: t.Schema, Name: t.Name})
	}
	// After an error, the plan names the missing grants.
	_ = callAs(c.next.With(api.RoleTarget)[0], func(sink contract.CutoverRecorder, config settings) (err error) {
		spec.Targets[0].TakeOver, err = sink.CutoverTokens(ctx, config, originals)
		return err
	})
	return s.prepare(ctx, spec)
}
