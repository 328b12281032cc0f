package sqlsink

import (
	"context"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// endsTransaction returns the error of a write to several tables, unless writing them one by one can
// find its cause.
func (t *session) endsTransaction(err error) error {
	if err == nil || t.db.CauseOf(err) == sqldb.LockTimeout {
		return nil
	}
	if v := t.db.Judge(err); v == sqldb.Passing || v == sqldb.GaveWay {
		return t.failure("write rows", err)
	}
	return nil
}

// writeTogether writes the pending tables of ordinary topics in their order, with one round trip for
// each run of tables that suit a pipeline. each writes any other table, and those of a run that fails.
func (t *topicSink) writeTogether(ctx context.Context, tx sqldb.Transaction, each func(*pending) error) error {
	pipeliner, ok := tx.(sqldb.Pipeliner)
	suits := func(p *pending) bool {
		return ok && t.mode == sqldb.DoUpsert && !p.emptied && pipeliner.Pipelines(p.t, p.changes)
	}
	for order := t.changes.order; len(order) > 0; {
		var run []sqldb.TableChanges
		for len(run) < len(order) && suits(t.changes.pending[order[len(run)]]) {
			run = append(run, t.changes.pending[order[len(run)]].forPipeline())
		}
		written, err := t.sendRun(ctx, tx, run)
		names := order[:max(1, len(run))]
		for i := 0; i < len(names) && err == nil && !written; i++ {
			err = each(t.changes.pending[names[i]])
		}
		if err != nil {
			return err
		}
		order = order[len(names):]
	}
	return nil
}

// sendRun reports whether it has written the tables. Otherwise the transaction is as before.
func (t *topicSink) sendRun(ctx context.Context, tx sqldb.Transaction, run []sqldb.TableChanges) (bool, error) {
	if len(run) < scriptTablesMin { // the savepoint would cost as much
		return false, nil
	}
	end, err := tx.Savepoint(ctx)
	if err != nil {
		return false, t.failure("set a savepoint", err)
	}
	complete, err := tx.(sqldb.Pipeliner).SendPipeline(ctx, run)
	if err := t.endsTransaction(err); err != nil {
		return false, err
	}
	return complete, t.failed("end a savepoint", end(complete))
}
