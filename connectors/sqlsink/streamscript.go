package sqlsink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Histories, and deletes from tables without a key, need statements for each change. A batch with
// many such tables sends all of them together.

const (
	// scriptTablesMin is the number of tables from which on they are written together.
	scriptTablesMin = 3
	// freshVersionsMin is the number of inserted rows from which on writeVersions is cheaper.
	freshVersionsMin = 200
)

// tableScript has the statements of one table, and the inserts that follow them.
type tableScript struct {
	p          *pending
	statements []string
	inserts    []sqldb.Change
}

// writeScripted writes together the tables that suit a script, and returns the others. After a
// refusal it returns all, and writeTable finds the cause.
func (s *streamWriter) writeScripted(ctx context.Context, list []*pending) (rest []*pending, _ error) {
	if len(list) < scriptTablesMin {
		return list, nil
	}
	var scripts []tableScript
	var statements []string
	var inserts []sqldb.TableChanges
	for _, p := range list {
		one, suits := s.scriptOf(p)
		if !suits {
			rest = append(rest, p)
			continue
		}
		scripts, statements = append(scripts, one), append(statements, one.statements...)
		if len(one.inserts) > 0 {
			inserts = append(inserts, sqldb.TableChanges{Table: p.t, Rows: one.inserts})
		}
	}
	if len(scripts) < scriptTablesMin {
		return list, nil
	}
	var found []int64
	undone, err := s.txn.attempt(ctx, func() (complete bool, err error) {
		if len(statements) > 0 {
			found, err = s.txn.tx.ExecAll(ctx, statements)
		}
		if complete = err == nil; complete && len(inserts) > 0 {
			complete, err = s.txn.tx.(sqldb.Pipeliner).SendPipeline(ctx, inserts)
		}
		return complete, s.endsTransaction(err)
	})
	if err != nil || undone {
		return list, err
	}
	for _, one := range scripts {
		own := found[:len(one.statements)]
		if found = found[len(own):]; one.p.keyless && !one.p.repeats && slices.Contains(own, 0) {
			s.missRows(one.p)
		}
	}
	return rest, nil
}

// scriptOf returns the script of a table, unless its changes are many or large, or one is invalid.
func (s *streamWriter) scriptOf(p *pending) (script tableScript, suits bool) {
	const bytesMax = 64 << 10
	if len(p.changes) >= versionsAtOnce || sqldb.ValueBytes(p.changes) > bytesMax {
		return script, false
	}
	script.p = p
	switch {
	case p.keyless && p.deletes:
		var deletes []sqldb.Change
		deletes, script.inserts = cancelOut(p.changes)
		tx, ok := s.txn.tx.(sqldb.Pipeliner)
		if !ok || len(deletes) > scansMax || !tx.Pipelines(p.t, script.inserts) {
			return script, false
		}
		for _, c := range deletes {
			equal, err := s.sql.hasValues(c.Shape.Fields, c.Key)
			if err != nil {
				return script, false
			}
			script.statements = append(script.statements, s.dialect.DeleteOne(p.t.Name, equal))
		}
		return script, true
	case p.versions && !p.keyless && (len(p.changes) < freshVersionsMin || !sqldb.AllFresh(p.changes)):
		for _, c := range p.changes {
			more, err := s.versionSQL(p.t, c)
			if err != nil {
				return script, false
			}
			script.statements = append(script.statements, more...)
		}
		return script, true
	}
	return script, false
}
