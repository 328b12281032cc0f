package rollout

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// refuseOlderFunctions keeps the latest file of an outdated pipeline from loading the tables
// through a function as the backup has it.
func (s *Runner) refuseOlderFunctions(c *revision.Change) error {
	o := c.Old.Outdated
	if o == nil {
		return nil
	}
	for _, name := range o.OlderFunctions() {
		isCalled := slices.ContainsFunc(c.Next.Members, func(m stored.Member) bool { return calls(m, name) })
		if isCalled && s.cluster.FunctionVersion(name) == o.Backup.Functions[name] {
			return c.Old.RefuseOutdated()
		}
	}
	return nil
}

// calls reports whether a connector calls a function, itself or in one of its transforms.
func calls(m stored.Member, function string) bool {
	for key, value := range m.Config {
		if value == function && strings.HasSuffix(key, definition.KeyFunction) {
			return true
		}
	}
	return false
}

// continueRestored starts an outdated pipeline if it has lacked only functions that are back.
func (s *Runner) continueRestored(ctx context.Context, p *stored.Pipeline) error {
	now := p.Outdated.Backup
	now.Functions = map[string]string{}
	for name := range p.Outdated.Latest.Functions {
		now.Functions[name] = s.cluster.FunctionVersion(name)
	}
	if !now.Equal(p.Outdated.Latest) {
		return p.RefuseOutdated()
	}
	next := *p
	next.Outdated = nil
	stored, err := s.StoreIntent(ctx, &next, &stored.Intent{Stage: stored.StageStart, After: p.Outdated.States}, "")
	if err == nil {
		_, err = s.startSuccessor(ctx, stored)
	}
	return err
}
