package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// batch is the content of the target's next or last Put.
type batch struct {
	records []record.Record // those that the target gets
	from    []kafka.Fetched // the message of each record
}

// rejecter decides about the records that fail, and takes them out of the batch. A record suspends its
// table, is tolerated, or ends the task.
type rejecter struct {
	runner.Deps
	admin   *kafka.Admin
	tables  *catalog
	holder  *holder
	letters *deadLetters
	batch   *batch
	// isInTransaction reports whether the target may still discard the batch with its transaction.
	isInTransaction func() bool

	// rejected are the tolerated records of an open transaction. They come again if the target discards it.
	rejected map[recordPlace]bool
	failed   map[place]bool // messages of the batch that went to errors.tolerance
	refused  *place         // the message that ends the task
}

// withhold removes the records that the target must not get from the batch. The rows stay as they are.
func (j *rejecter) withhold() {
	if len(j.rejected) == 0 && !j.holder.skipsAny(j.batch.from) {
		return
	}
	records, from := make([]record.Record, 0, len(j.batch.records)), make([]kafka.Fetched, 0, len(j.batch.from))
	for i, r := range j.batch.records {
		if m := &j.batch.from[i]; !j.holder.skipsMessage(m) && !j.rejected[recordPlace{placeOf(*m), r.Nth}] {
			r.Partition = j.holder.partitionFor(m)
			records, from = append(records, r), append(from, *m)
		}
	}
	j.batch.records, j.batch.from = records, from
}

// condemn removes the guilty records from the batch and applies errors.tolerance to them. The others are put again; a
// repeated put of the same record
// changes nothing (I3).
func (j *rejecter) condemn(ctx context.Context, guilty []*connectors.RecordError) error {
	for _, g := range slices.Backward(guilty) {
		if g.Index < 0 || g.Index >= len(j.batch.records) {
			return fmt.Errorf("the connector rejects record %d of a batch of %d: %w",
				g.Index, len(j.batch.records), g.Err)
		}
	}
	for _, g := range guilty {
		m, r, cause := &j.batch.from[g.Index], &j.batch.records[g.Index], g.Err
		if j.Pipeline != "" && j.holder.suspendsAt(m) {
			cause = nameRejectedRow(r, cause)
		}
		if err := j.reject(ctx, m, r.Nth, deadletter.StagePut, cause); err != nil {
			return err
		}
	}
	removed := map[int]bool{}
	for _, g := range guilty {
		removed[g.Index] = true
	}
	var records []record.Record // the rows stay as they are, for another pass
	var from []kafka.Fetched
	for i := range j.batch.records {
		if !removed[i] {
			records, from = append(records, j.batch.records[i]), append(from, j.batch.from[i])
		}
	}
	j.batch.records, j.batch.from = records, from
	return nil
}

// reject handles the error of a message's record: it suspends the table, or applies errors.tolerance.
func (j *rejecter) reject(ctx context.Context, m *kafka.Fetched, nth int32, stage string, cause error) error {
	at := placeOf(*m)
	failure, ofRow := errors.AsType[*rowError](cause)
	switch {
	case j.holder.skipsMessage(m):
		return nil
	case ofRow && failure.group != nil && j.holder.suspendsAt(m):
		return j.holder.holdGroup(ctx, m, failure)
	case stage == deadletter.StageTransform && j.holder.mustSkip(m, rowOf(cause)):
		j.holder.noteSkip(j.tables.tableOf(m).Name, cause)
		return j.tables.noteSkippedRow(ctx, m, contract.OmittedFromReload)
	case j.holder.suspendsAt(m):
		// A step names the row, and the user of a pipeline does not know its topics.
		if code, _ := connectors.CodeOf(cause); !contracts.WaitsForStep(code) && j.Pipeline == "" {
			cause = fmt.Errorf("record %v@%d: %w", partitionOf(m), m.Offset, cause)
		}
		return j.holder.suspend(ctx, j.tables.tableOf(m), m, cause)
	case j.isInTransaction():
		j.rejected[recordPlace{at, nth}] = true
	}
	if j.failed[at] {
		return nil // another row of the same message
	}
	j.failed[at] = true
	return j.fail(ctx, *m, stage, cause)
}

// fail hands a record to errors.tolerance and the dead letter queue.
func (j *rejecter) fail(ctx context.Context, m kafka.Fetched, stage string, cause error) error {
	policy := j.Settings.Dead
	if !policy.TolerateAll && j.holder.superseded(&m) {
		j.Logger.Warn("the sink skips a rejected record, because a reload replaces it",
			"offset", m.Offset, "err", cause)
		policy.TolerateAll, policy.Log = true, false
	}
	dead, fatal := policy.Handle(m, stage, cause)
	if fatal != nil {
		at := placeOf(m)
		j.refused = &at
		return fatal
	}
	j.Progress.Dropped(1)
	if err := j.tables.noteSkippedRow(ctx, &m, contract.ToleratedInReload); err != nil {
		return err
	}
	if dead == nil {
		return nil
	}
	return j.letters.send(ctx, dead)
}
