package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// beginReload starts the event's reload, and abandons any other.
func (e *event) beginReload(context.Context) error {
	s := e.s
	if s.Begun.ID == e.Reload {
		return nil
	}
	// The rows of a partition that is ahead need their stamp until the slowest partition has ended the reload.
	s.Begun, s.Heals, s.Stamping, s.shapes = reload{}, false, s.Stamping && e.Partitions > 1, nil
	if e.Kind != connectors.TableReloadBegun {
		return nil
	}
	s.Begun.ID, s.Heals = e.Reload, true
	if !e.copy.HasRows && e.Partitions <= 1 {
		return nil
	}
	if s.Begun.Keeps = e.keeps(); s.Begun.Keeps == "" {
		s.Stamp, s.Stamping = max(s.Stamp+1, e.timeMS), true
		s.Begun.Stamp = s.Stamp
	}
	return nil
}

// keeps returns why a reload must not remove rows, or "".
func (e *event) keeps() string {
	switch {
	case !e.f.Truncate:
		return "the sink has " + tables.TruncateEnabled + "=false"
	case !e.f.Evolves && !slices.Contains(e.copy.Columns, StampColumn):
		return "the sink needs schema.evolution=evolve to add its column " + StampColumn
	}
	return cmp.Or(e.f.Keeps, e.shared())
}

// endReload removes the rows that the reload has not written, when all partitions have ended it.
func (e *event) endReload(ctx context.Context) error {
	s := e.s
	if e.Kind != connectors.TableReloadEnded {
		return nil
	}
	if s.Begun.ID == e.Reload {
		if s.Heals {
			s.Flaw = nil
		}
		s.Ended, s.Begun, s.Stamping = s.Begun, reload{}, s.Stamping && e.Partitions > 1
	} else if s.Ended.ID != e.Reload {
		s.Ended = reload{ID: e.Reload, Keeps: "the sink has not applied the beginning of the reload"}
	}
	if s.Ended.Stamp == 0 {
		return nil
	}
	all, err := e.partitions(ctx)
	if all == nil {
		return err
	}
	stamp := s.Ended.Stamp
	for _, o := range all {
		if stamp = min(stamp, o.Ended.Stamp); stamp == 0 || o.Ended.ID != e.Reload || o.Target != s.Target {
			return nil
		}
	}
	if s.Ended.Keeps = e.keeps(); s.Ended.Keeps == "" && !slices.Contains(e.copy.Columns, StampColumn) {
		s.Ended.Keeps = fmt.Sprintf("table %s lacks the sink's column %s", s.Target, StampColumn)
	}
	if s.Ended.Keeps != "" {
		return nil
	}
	return e.sweep(ctx, stamp)
}

func (e *event) sweep(ctx context.Context, stamp int64) error {
	if !e.copy.Exists {
		return nil
	}
	e.s.SweptUS = 1000 * cmp.Or(e.timeMS, e.s.AppliedMS)
	return e.change(ctx, "remove stale rows of table "+e.s.Target, func() error {
		return e.f.target.Sweep(ctx, e.s.Target, Stale{Shard: e.shard(), Stamp: stamp, TimeUS: e.s.SweptUS})
	})
}
