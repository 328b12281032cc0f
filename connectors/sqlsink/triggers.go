package sqlsink

import (
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
)

func isTrigger(f connectors.Finding) bool { return f.Code == connectors.CodeTargetTrigger }

// recheckTriggers replaces the findings on triggers that no longer run by a flaw, which makes the
// pipeline reload the table. Without such findings, it sends no statement. All records must be
// committed.
func (s *stream) recheckTriggers(ctx context.Context) error {
	defer s.discard()
	if err := s.follower.Load(ctx); err != nil {
		return err
	}
	for _, state := range s.follower.States() {
		own := detailsOf(state)
		if state.Dropped || !slices.ContainsFunc(own.Hazards, isTrigger) {
			continue
		}
		triggers, err := s.db.Triggers(ctx, state.Target)
		if err != nil {
			return s.failure("read triggers of "+state.Target, err)
		}
		if len(triggers) == 0 {
			own.Hazards = slices.DeleteFunc(own.Hazards, isTrigger)
			s.copies.differ(state, hazardEffects[connectors.CodeTargetTrigger])
			maps.Copy(s.offsets.next, s.offsets.known) // storing them fences an old task
		}
	}
	return s.txn.commit(ctx)
}
