package follow

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// ownerAge is the time for which a sink may continue to accept rows for a table that it has lost.
// Events always read the record.
const ownerAge = 5 * time.Second

// Ledger is a target that keeps the record of each table's owner. A record may outlive its table.
type Ledger interface {
	// ReadOwners returns the records of tables. It may leave out those that have none.
	ReadOwners(ctx context.Context, tables []string) (map[string]guard.Owner, error)
	// WriteOwners replaces records. It may skip a table that does not exist.
	WriteOwners(ctx context.Context, owners map[string]guard.Owner) error
	// HasTable reports whether a table exists. It leaves pending rows alone.
	HasTable(ctx context.Context, table string) (bool, error)
}

// ForgettingLedger is a Ledger whose records would outlive their tables.
type ForgettingLedger interface {
	// DeleteOwner removes the record of a table, if there is one.
	DeleteOwner(ctx context.Context, table string) error
}

// ownership keeps a pipeline's sink away from the tables of other pipelines and of applications.
type ownership struct {
	// ledger is nil if the sink belongs to no pipeline.
	ledger   Ledger
	claimant Claimant
	// admitted has the tables that the sink could write to at the time checked, or later. The value
	// is true if the table has been used since.
	admitted map[string]bool
	checked  time.Time
	// expected has the tables of the present batch, if it has several.
	expected []string
	// inherited means that the tables of the stored states have their records.
	inherited bool
	// sharedUntil is the time until which the former owner of a table may still write to it.
	sharedUntil time.Time
}

func newOwnership(target Target, tc connectors.TaskContext) ownership {
	c := ClaimantOf(tc.Config)
	c.Connector = tc.Connector
	o := ownership{claimant: c, admitted: map[string]bool{}}
	if c.Pipeline != "" {
		o.ledger, _ = target.(Ledger)
	}
	return o
}

// decide reads a table's record. It returns an error unless the sink may write to the table.
func (o *ownership) decide(ctx context.Context, table string, replaces bool) (now, next guard.Owner, err error) {
	delete(o.admitted, table)
	owners, err := o.ledger.ReadOwners(ctx, []string{table})
	if err != nil {
		return now, next, fmt.Errorf("cannot read the owner of table %s: %w", table, err)
	}
	now = owners[table]
	claim := o.claimant.ClaimOf(table, now)
	claim.Replaces = replaces
	next, allowed := guard.Decide(now, claim, true)
	if allowed {
		return now, next, nil
	}
	exists, err := o.ledger.HasTable(ctx, table)
	if err != nil {
		return now, next, err
	}
	if next, allowed = guard.Decide(now, claim, exists); !allowed {
		return now, next, ErrOwned(table, now)
	}
	return now, next, nil
}

// record stores the result of decide.
func (o *ownership) record(ctx context.Context, table string, now, next guard.Owner) error {
	if next == now {
		o.admitted[table] = true
		return nil
	}
	// The next use reads the record again, because another pipeline may have claimed the table too.
	if err := o.ledger.WriteOwners(ctx, map[string]guard.Owner{table: next}); err != nil {
		return fmt.Errorf("cannot record the owner of table %s: %w", table, err)
	}
	if now.State == guard.Owned && now.Pipeline != next.Pipeline {
		o.sharedUntil = time.Now().Add(ownerAge)
	}
	return nil
}

// awaitFormerOwners returns when all pipelines have noticed that this sink has taken their tables over.
func (o *ownership) awaitFormerOwners(ctx context.Context) error {
	if o.sharedUntil.IsZero() {
		return nil
	}
	err := backoff.Sleep(ctx, time.Until(o.sharedUntil))
	if err == nil {
		o.sharedUntil = time.Time{}
	}
	return err
}

// forget deletes the record of a table that an event has dropped or renamed.
func (o *ownership) forget(ctx context.Context, table string) error {
	ledger, canForget := o.ledger.(ForgettingLedger)
	if !canForget {
		return nil
	}
	if exists, err := o.ledger.HasTable(ctx, table); exists || err != nil {
		return err
	}
	delete(o.admitted, table)
	return ledger.DeleteOwner(ctx, table)
}

// renew checks the tables in use and those of the batch with one request, and forgets the others.
func (o *ownership) renew(ctx context.Context) {
	maps.DeleteFunc(o.admitted, func(_ string, used bool) bool { return !used })
	for _, table := range o.expected {
		o.admitted[table] = true
	}
	names := slices.Sorted(maps.Keys(o.admitted))
	clear(o.admitted)
	o.admit(ctx, names)
	o.checked = time.Now()
}

// expect checks the tables of a batch with one request, unless they are admitted.
func (o *ownership) expect(ctx context.Context, names []string) {
	if o.ledger == nil {
		return
	}
	o.expected = names
	if time.Since(o.checked) > ownerAge {
		o.renew(ctx)
		return
	}
	o.admit(ctx, slices.DeleteFunc(slices.Clone(names), func(table string) bool {
		_, isAdmitted := o.admitted[table]
		return isAdmitted
	}))
}

// admit admits those tables whose records already name the sink. All others are left to decide.
func (o *ownership) admit(ctx context.Context, names []string) {
	if len(names) == 0 {
		return
	}
	owners, _ := o.ledger.ReadOwners(ctx, names) // decide reports an error for its own table
	for _, table := range names {
		now := owners[table]
		if next, allowed := guard.Decide(now, o.claimant.ClaimOf(table, now), true); allowed && next == now {
			o.admitted[table] = false
		}
	}
}

// CheckOwner returns a table's error unless the sink may write to the table. Row and FollowTable
// call it. A sink calls it before any other write.
func (f *Follower) CheckOwner(ctx context.Context, table string) error {
	o := &f.owners
	if o.ledger == nil || table == "" {
		return nil
	}
	if time.Since(o.checked) > ownerAge {
		o.renew(ctx)
	}
	if used, ok := o.admitted[table]; ok {
		if !used {
			o.admitted[table] = true
		}
		return nil
	}
	if err := f.Load(ctx); err != nil {
		return err
	}
	f.RecordOwners(ctx)
	// A function can make tables without events, which have no state.
	now, next, err := o.decide(ctx, table, len(f.StatesOf(table)) == 0)
	if err == nil {
		err = o.record(ctx, table, now, next)
	}
	return tables.OfTable(table, err)
}

// RecordOwners gives records to the tables that the sink has written under an earlier release. It
// needs loaded states, and does nothing after its first success.
func (f *Follower) RecordOwners(ctx context.Context) {
	o := &f.owners
	if o.ledger == nil || o.inherited {
		return
	}
	err := o.inherit(ctx, slices.Sorted(maps.Keys(f.byTarget)))
	o.inherited = err == nil
	if err != nil && ctx.Err() == nil { // a write to such a table reports the cause
		f.tc.Logger.Warn("cannot record the pipeline as the owner of its tables; the sink tries again later", "err", err)
	}
}

func (o *ownership) inherit(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	owners, err := o.ledger.ReadOwners(ctx, names)
	if err != nil {
		return err
	}
	missing := map[string]guard.Owner{}
	for _, table := range names {
		if owners[table] == (guard.Owner{}) {
			missing[table] = guard.Inherit(o.claimant.Claim)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return o.ledger.WriteOwners(ctx, missing)
}

// applyOwned applies an event, unless the state's table belongs to another writer by now.
func (e *event) applyOwned(ctx context.Context) error {
	f := e.f
	f.RecordOwners(ctx)
	former := e.s.Target
	delete(f.owners.admitted, former)
	err := f.CheckOwner(ctx, former)
	if isOwned(err) && e.Kind == connectors.TableDropped { // the table stays with its owner
		former, err = "", e.release(ctx, e.s)
	}
	if err == nil {
		err = e.apply(ctx)
	}
	if err == nil && former != "" && len(f.StatesOf(former)) == 0 {
		err = f.owners.forget(ctx, former)
	}
	if err != nil {
		return err
	}
	return f.CheckOwner(ctx, e.s.Target) // some targets can record only a table that exists
}
