package watch

import (
	"context"

	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// oldRowUpgrade gives transform.old.rows, table.step.columns and stream.contracts to a pipeline of an
// earlier release. Its connectors restart at their offsets.
type oldRowUpgrade struct {
	// checked is the last Pipeline.Index that has needed nothing.
	checked uint64
}

func (u *oldRowUpgrade) run(ctx context.Context, s *Leader, p *stored.Pipeline) error {
	if p.Index == u.checked || p.Changing() {
		return nil
	}
	next, changed := *p, false
	if d, err := definition.Define(p.Spec); err == nil {
		members, lackedOldRows := expansion.WithOldRows(d, p.Members)
		members, lackedColumns := expansion.WithStepColumns(d, members)
		next.Members, changed = expansion.WithContracts(d, members, expansion.LayoutOf(p, s.cluster.TopicPrefix()).Secret)
		changed = changed || lackedOldRows || lackedColumns
	}
	if !changed {
		u.checked = p.Index
		return nil
	}
	return s.rollout.Modify(ctx, p.Spec.Name, func(*stored.Pipeline) error {
		return s.cluster.Store(ctx, &next, "steps get the keys of this release")
	})
}
