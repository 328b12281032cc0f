package pipelinecheck

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// The changes during a long comparison would all be left to the switch. So a preparation compares
// them in further rounds, until one takes less than shortRound.
const (
	shortRound = 3 * time.Second
	roundsMax  = 4
)

// preparation says that a copy was equal, apart from the changes from an offset of the source's
// topic on. An older one stays true, so a new leader may have lost the latest. Only add fields.
type preparation struct {
	Offset int64 `json:"offset"`
	// Except has the patterns of the columns that were not compared.
	Except []string `json:"except,omitempty"`
	// Writes are those of the copy before its comparison.
	Writes writes `json:"writes"`
	// Whole says why the switch must compare the whole table. The other fields are then unset.
	Whole string `json:"whole,omitempty"`
}

// holds reports whether all rows were equal that the source has not changed during the comparison.
func (r result) holds() bool {
	return r.Result == api.ProofEqual || r.Result == api.ProofPartial && r.moving
}

func (r *checkRun) isPrepared(pairs []*pair) bool {
	return slices.ContainsFunc(pairs, func(p *pair) bool { return r.service.entry(p.id).Prepared != nil })
}

// prepare does the slow part of a cut-over while the application still writes to the source.
func (r *checkRun) prepare(ctx context.Context, pairs []*pair) error {
	began := time.Now()
	if err := r.catchUp(ctx, pairs); err != nil { // a first load must have ended
		return err
	}
	_, err := r.planReverse(ctx, pairs) // it looks for the copies
	if err := errors.Join(err, r.checkReplicaRoles(ctx, pairs)); err != nil {
		return fmt.Errorf("the cut-over has changed nothing: %w", err)
	}
	if err := r.findChangesOnWorker(ctx, pairs); err != nil {
		return err
	}
	if err := r.catchUp(ctx, pairs); err != nil {
		return err
	}
	if err := r.withoutSinks(ctx, pairs, func() error { return r.completeSchemas(ctx, pairs) }); err != nil {
		return err
	}
	err = r.compareLive(ctx, pairs, false)
	shown := r.out.Tables
	for i := range shown { // the user needs to know only what the switch will compare in full
		if !shown[i].OnlyChanges {
			shown[i].WholeBecause = r.changes[entry{Proof: shown[i]}.id()].always
		}
	}
	for round := 1; err == nil && round < roundsMax && time.Since(began) > shortRound; round++ {
		began, r.out.Tables = time.Now(), nil
		err = r.followChanges(ctx, pairs)
	}
	if err != nil {
		return err
	}
	r.out.Tables = shown
	return r.checkDifferences("The cut-over is prepared, and the pipeline runs")
}

// checkReplicaRoles names the grants without which sinks could not continue with the source's
// foreign keys. A sink writes a transaction table by table, so it must switch them off.
func (r *checkRun) checkReplicaRoles(ctx context.Context, pairs []*pair) (missing error) {
	checked := map[*end]bool{}
	for _, p := range pairs {
		refers := p.Table.Definition != nil && len(p.Table.Definition.ForeignKeys) > 0
		if refers && p.Copy.Postgres && !r.pipeline.Returns && !checked[p.sink] {
			checked[p.sink], missing = true, errors.Join(missing, checkReplicaRole(ctx, p.To.DB.SQL))
		}
	}
	return missing
}

func checkReplicaRole(ctx context.Context, db *sql.DB) error {
	var user string
	if err := db.QueryRowContext(ctx, "SELECT quote_ident(current_user)").Scan(&user); err != nil {
		return err
	}
	_, err := db.ExecContext(ctx, "SELECT set_config('session_replication_role', 'replica', true)")
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "42501" {
		return fmt.Errorf("the sink could not continue with foreign keys in the target; run GRANT SET ON PARAMETER "+
			"session_replication_role TO %s. Before PostgreSQL 15, the user must be a superuser", user)
	}
	return err
}

// followChanges moves the preparation forward for the tables whose changes can be compared by key.
func (r *checkRun) followChanges(ctx context.Context, pairs []*pair) error {
	if err := r.findChangesOnWorker(ctx, pairs); err != nil {
		return err
	}
	var keyed []*pair
	for _, p := range pairs {
		if whole := r.changes[p.id].whole; whole != "" {
			r.storePreparation(p, preparation{Whole: whole})
		} else {
			keyed = append(keyed, p)
		}
	}
	if !slices.ContainsFunc(keyed, func(p *pair) bool { return !r.omits(p.id.table) }) {
		return nil
	}
	return r.compareLive(ctx, keyed, true)
}

// compareLive compares pairs after findChanges, and stores their preparations. With lagging, the
// target's statistics may lack the sink's latest writes, because its session has not ended since.
func (r *checkRun) compareLive(ctx context.Context, pairs []*pair, lagging bool) error {
	if err := r.catchUp(ctx, pairs); err != nil {
		return err
	}
	written, err := readWrites(ctx, pairs)
	if err != nil {
		return err
	}
	for id, w := range written {
		if c := r.changes[id]; lagging {
			written[id] = w.atLeast(c.since.Writes, c.count)
		}
	}
	err = r.compareOnWorker(ctx, pairs)
	if ctx.Err() == nil && r.holds != nil {
		r.storeResults(pairs, written)
	}
	return err
}

// renewPreparation makes the results of a switch the preparation for its repetition.
func (r *checkRun) renewPreparation(ctx context.Context, pairs []*pair) error {
	written, err := readWrites(ctx, pairs)
	if err == nil {
		r.storeResults(pairs, written)
	}
	return err
}

func (r *checkRun) storeResults(pairs []*pair, written map[tableID]writes) {
	for _, p := range pairs {
		next := preparation{Offset: r.changes[p.id].end, Except: r.except, Writes: written[p.id]}
		if !r.holds[p.id] {
			next = preparation{Whole: "it was not equal in the preparation"}
		}
		r.storePreparation(p, next)
	}
}

func (r *checkRun) storePreparation(p *pair, next preparation) {
	r.service.update(r.pipeline.Spec.Name, p.id, func(e *entry) { e.Prepared = &next })
}

// withoutSinks runs DDL while the sinks of some pairs are stopped. A running sink could deadlock
// with it, and would write with its old knowledge of types, unique indexes and privileges.
func (r *checkRun) withoutSinks(ctx context.Context, pairs []*pair, ddl func() error) (err error) {
	r.announce("stopping the sinks")
	var stopped []tableID
	defer func() {
		for _, id := range stopped {
			err = cmp.Or(r.restartSink(context.WithoutCancel(ctx), id), err)
		}
	}()
	for i, p := range pairs {
		if i > 0 && pairs[i-1].sink == p.sink { // they are sorted by sink
			continue
		}
		stopped = append(stopped, p.id)
		if err := r.cluster.StopConnector(ctx, p.id.sink); err != nil {
			return err
		}
	}
	return ddl()
}

// restartSink starts a stopped sink, unless a user has paused or deleted its pipeline meanwhile.
func (r *checkRun) restartSink(ctx context.Context, id tableID) error {
	sourceRuns := func(m stored.Member) bool { return m.Name == id.source && wanted(m) }
	for _, p := range r.cluster.Pipelines() {
		if !slices.ContainsFunc(p.Members, sourceRuns) {
			continue
		}
		if err := r.cluster.SetState(ctx, id.sink, commandv1.TargetState_TARGET_STATE_RUNNING); err != nil {
			return fmt.Errorf("the target is still stopped: %w; run millrace pipeline resume %s", err, p.Spec.Name)
		}
	}
	return nil
}
