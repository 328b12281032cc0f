package follow

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// saver is the gate's part in a table event. A reload can change any row, so it saves the whole copy
// first. The rows that are still equal afterwards leave the saved table again.
type saver struct{ *event }

// isActive reports whether the event's copy is behind the gate.
func (e saver) isActive() bool { return e.f.gate != nil && e.Stream }

// incident returns the incident of the event, which is that of the rows of its reload.
func (e saver) incident() string {
	return cmp.Or(e.Gap, strings.ReplaceAll(e.Reload, " ", "_"), e.s.brokenBy(), "event "+e.asideName("", e.s))
}

// isAutomatic reports whether the event must save the former rows.
func (e saver) isAutomatic() bool { return e.isActive() && (!e.Ordered || e.s.brokenBy() != "") }

// mayGoAhead reports whether a user or an unbroken log has ordered the event. It then needs no
// question if rows cannot be saved.
func (e saver) mayGoAhead() bool {
	removal, byUser := e.removal()
	isDoubtful := e.Gap != "" || e.Doubted || e.s.brokenBy() != ""
	return removal == connectors.RemoveAll && (byUser || !isDoubtful)
}

// saveAll saves all rows of a state's shard. It reports whether the event may replace them.
func (e saver) saveAll(ctx context.Context, of *State) (mayReplace bool, err error) {
	if !e.copy.HasRows || e.saved[of.Key] {
		return true, nil
	}
	g, rows := e.f.gate, Stale{Shard: e.shardOf(of)}
	if e.hasStaleRows && e.f.sides == nil {
		rows.Stamp = of.Ended.Stamp
	}
	subject := savedFor{of.Target, of.Name, e.incident()}
	err = g.saved.addOfShard(ctx, subject, rows.Shard.Value, func(to Destination) error {
		return g.archive.SaveAll(ctx, of.Target, rows, to)
	})
	obstacle, isUnsaved := errors.AsType[unsavedError](err)
	switch {
	case !isUnsaved:
		e.saved[of.Key] = err == nil
		return true, err
	case e.mayGoAhead():
		return true, nil
	}
	e.s.Guard.Unsaved = obstacle.Error()
	return false, nil
}

// beforeLoss precedes a step that removes rows or values of a state's shard. It reports whether the
// step may run.
func (e saver) beforeLoss(ctx context.Context, of *State) (bool, error) {
	isCovered := of == e.s && e.Kind == connectors.TableReloadEnded && e.s.Continuity.Covered != ""
	// Another writer may have added the stale rows since the reload's beginning.
	if !e.isAutomatic() || isCovered && !e.hasStaleRows {
		return true, nil
	}
	return e.saveAll(ctx, of)
}

// begin saves the copy before a reload, and before the event changes its columns.
func (e saver) begin(ctx context.Context) error {
	s := e.s
	if !e.isActive() {
		return nil
	}
	if e.Doubted && e.copy.HasRows {
		s.Continuity.Break = cmp.Or(s.Continuity.Break, e.incident())
	}
	if e.Kind != connectors.TableReloadBegun {
		return nil
	}
	s.Continuity.Covered, s.Continuity.Withholds, s.Guard.Unsaved = "", false, ""
	isAutomatic := e.isAutomatic()
	// A history keeps its former versions, and an earlier step has set aside the rows that it clears.
	if isAutomatic && e.f.Shape != tables.History && !s.Todo.Clear {
		mayReplace, err := e.saveAll(ctx, s)
		if err != nil || !mayReplace {
			s.Continuity.Withholds = true
			return err
		}
	}
	if isAutomatic {
		s.Continuity.Covered = e.incident()
	}
	if s.Continuity.Break != "" {
		s.Continuity.Break = e.incident()
	}
	isEmptied := e.Cause != "" && !e.isLimited()
	if isEmptied && !isAutomatic {
		if err := e.f.gate.noteEmptied(ctx, s.Target, e.shard()); err != nil {
			return err
		}
	}
	if !isEmptied && e.Confirmed != "*" {
		return nil
	}
	if err := e.f.gate.release(ctx, s.Target); err != nil {
		return err
	}
	return e.f.gate.saved.edit(ctx, s.Target, func(saved *guard.SavedTable) { saved.Carried = false })
}

// end follows the event's other steps. A copy regains its continuity when no question is left.
func (e saver) end(ctx context.Context) error {
	c := &e.s.Continuity
	switch {
	case !e.isActive():
	case e.s.Guard.asks():
		c.Break = cmp.Or(c.Break, e.incident())
	case e.Kind == connectors.TableReloadEnded || e.Ordered:
		c.Break = ""
	}
	if !e.s.Loading() {
		c.Covered, c.Withholds = "", false
	}
	if e.isActive() && e.f.gate.hasKept[e.s.Target] { // an earlier connector may have kept the rows
		c.Keeps = true
		return e.f.gate.pointToKept(ctx, e.s.Target)
	}
	return nil
}

// noteUnswept tells the leader of a reload that has left stale rows. The note outlasts the task.
func (e saver) noteUnswept(ctx context.Context) error {
	if !e.Unswept || !e.Stream || !e.copy.HasRows || e.f.tc.Notes == nil {
		return nil
	}
	note := connectors.Note{Name: guard.UnsweptNotePrefix + e.Name, Value: strconv.AppendInt(nil, e.timeMS(), 10)}
	return e.f.tc.Notes.Save(ctx, note)
}

// keptTable returns the table with the kept rows of the event's copy, or "" if there is none.
func (e saver) keptTable(ctx context.Context) (string, error) {
	if !e.isActive() || e.s.Target == "" {
		return "", nil
	}
	return e.f.KeptTable(ctx, e.s.Target)
}

// changeKept applies a step of the event to the table of kept rows too, so that their keys still match.
func (e saver) changeKept(ctx context.Context, step func(kept string) error) error {
	kept, err := e.keptTable(ctx)
	if kept == "" {
		return err
	}
	defer e.f.gate.forget()
	return step(kept)
}

// noteAside reports the rows of a replaced table, which the event has copied to another table.
func (e saver) noteAside(ctx context.Context, of *State, aside string) error {
	if !e.isActive() || e.f.Shape != tables.Mirror {
		return nil
	}
	e.saved[e.s.Key] = true
	return e.f.gate.saved.addWhole(ctx, savedFor{e.table, of.Name, e.incident()}, aside)
}

// dropIfExists drops tables of the gate.
func (g *gate) dropIfExists(ctx context.Context, names ...string) error {
	for _, name := range names {
		exists, err := g.archive.HasTable(ctx, name)
		if err == nil && exists {
			err = g.f.target.DropTable(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
