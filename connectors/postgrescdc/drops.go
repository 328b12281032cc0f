package postgrescdc

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// Targets of events get a truncation for a dropped table. The log has no drops, and a survey cannot
// tell a drop from a swap that ends with one. So a table counts as dropped if its name is free, or
// belongs to a table whose rows all arrive as inserts.

// judgeDrops finds the changes at which a name's earlier rows are truncated. It must run before the
// changes are applied.
func (s *stream) judgeDrops(changes []tableChange, v *survey) {
	if !s.set.TableEvents || len(changes) == 0 {
		return
	}
	described := s.snap.Described(math.MaxUint64)
	for i := range changes {
		c := &changes[i]
		if c.old == nil || !s.set.feedsEvents(c.id) {
			continue
		}
		_, exists := v.info.names[c.old.OID]
		name, isDescribed := described[handleOf(c.old.OID)]
		isDropped := !c.old.Gone && !exists && (!isDescribed || name == c.id)
		switch {
		case c.kind == tableDropped:
			c.truncated = isDropped
		case c.now.OID == c.old.OID, c.renamed:
		case (isDropped || c.old.Truncated) && (s.known.isNew(c.now.OID) || s.known.logged(c.now)):
			c.truncated, c.cause = true, connectors.CauseCreatedAgain
			s.known.watch(c.now.OID).IsRecreated = true
		default: // the drop of the earlier table withdraws the cause
			s.known.watch(c.now.OID).Missed = c.cause
		}
	}
}

// announceDrop announces that the table with a handle is no longer captured.
func (s *stream) announceDrop(id tableID, handle string, changes []tableChange, v *survey) {
	_, exists := v.info.names[oidOf(handle)]
	if exists || slices.ContainsFunc(changes, func(c tableChange) bool { return c.id == id && !c.truncated }) {
		s.snap.Drop(handle)
		return
	}
	transaction := "drop-" + handle
	if s.inTxn { // another id would end the transaction for its readers
		transaction = s.txnID()
	}
	s.snap.DropRows(id, handle, transaction)
}

// dropPredecessor announces the drop of the table whose name a new one has in the log. The next
// survey would come too late: the truncation must precede the new rows.
func (s *stream) dropPredecessor(ctx context.Context, sh *shape) error {
	oid, former := oidOf(sh.handle), s.snap.HandleOf(sh.id)
	seen := s.known.Sightings[oid]
	isCreated := oid > s.known.Newest && seen != nil && !seen.Renamed
	if !isCreated || !sh.feedsEvents || former == "" || former == sh.handle {
		return nil
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	row, err := c.one(ctx, fmt.Sprintf("SELECT EXISTS (SELECT FROM pg_class WHERE oid=%d)", oidOf(former)))
	if err != nil {
		return fmt.Errorf("cannot look up the earlier table %s: %w", sh.id, err)
	}
	if row[0] == "f" {
		s.snap.DropRows(sh.id, former, s.txnID())
	}
	return nil
}

// noteOmitted runs before a change other than an insert. If the stream leaves it out for the load of
// a table that was created again, the targets of events miss it.
func (s *stream) noteOmitted(oid uint32) {
	if w := s.known.Watched[oid]; w != nil && w.IsRecreated && !s.muted && s.leavesOut(s.shapes[oid]) {
		s.known.watch(oid).Missed = "was created again, and had changes before its load"
	}
}
