package follow

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// Behind a function, a few rows of a complete delivery can be most of a copy (I10). The source cannot
// tell, so it announces the number of its deletes, and the sink compares that with the copy's size.
// A reload would give the exact loss, but it calls the function for each row, perhaps in a new
// version. So the sink asks first.

// Skips reports whether the sink must leave out a change of the copy.
func (s *State) Skips(c *record.ChangeEvent) bool {
	return s.Guard.SkipsDeletes && c.Op == record.OpDelete
}

// withShortfall returns the guard of a copy with some rows, of which the next deletes remove up to lost.
func (g Guard) withShortfall(lost, rows int64) Guard {
	g.SkipsDeletes = rows > 0 && (g.Estimated || guard.DeletesMuch(lost, rows-g.Spared))
	if g.SkipsDeletes {
		g.Had, g.Spared, g.Estimated = rows, min(g.Spared+lost, rows), !g.Kept
	}
	return g
}

// judgeShortfall decides whether the sink applies the deletes up to the table's next event.
func (e guardian) judgeShortfall(ctx context.Context) error {
	e.s.Guard.SkipsDeletes = false
	e.takeAnswerWithoutReload()
	if e.Shortfall == nil || !e.copy.HasRows {
		return nil
	}
	lost := e.Shortfall.RowsMax[e.f.tc.Connector]
	if lost == 0 {
		return nil
	}
	rows, err := e.countRows(ctx)
	if err != nil {
		return err
	}
	if of := e.Shortfall.Of; of > 0 { // a function may make several rows of each
		lost = max(lost, lost*rows/of)
	}
	e.s.Guard = e.s.Guard.withShortfall(lost, rows)
	return nil
}

// takeAnswerWithoutReload ends the question behind a function with state, which turns the reload
// with the user's answer into descriptions.
func (e guardian) takeAnswerWithoutReload() {
	removal, byUser := e.removal()
	if !e.s.Guard.Estimated || !byUser || e.Reload != "" {
		return
	}
	e.s.Guard.Estimated, e.s.Guard.Kept = false, true
	if removal == connectors.RemoveAll {
		e.s.Differ("it has kept the rows that a delivery lacks, and reloads do not pass a function with state")
		e.s.Flaw.Action = ""
		e.s.Flaw.Fix = "delete the pipeline, and create it again with on_existing: replace; the function loses its state"
	}
}
