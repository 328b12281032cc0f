package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/format/shell"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// inARow is how long after a worker's death another one counts as the next in a row.
const inARow = 30 * time.Minute

// deaths stores which tasks workers have died with. A task that ends its worker would otherwise go to the next one,
// and end them all in turn.
func (l *Loop) deaths(ctx context.Context) error {
	for _, d := range l.Sessions.Deaths() {
		cmd := &commandv1.Command{ProposedUnixMs: time.Now().UnixMilli()}
		note := &commandv1.NoteDeaths{}
		cmd.Kind = &commandv1.Command_NoteDeaths{NoteDeaths: note}
		cmd.Protocol = state.Needs(cmd)
		l.View(func(s *state.State) {
			for _, u := range d.Units {
				id := state.UnitID{Connector: u.Connector, Task: u.Task}
				if _, there := s.Connector(u.Connector); there && s.Deaths(id).GetBootId() != d.BootId {
					note.Deaths = append(note.Deaths, another(s.Deaths(id), d, u, cmd.ProposedUnixMs))
				}
			}
		})
		if len(note.Deaths) > 0 {
			if _, err := l.Raft.Propose(ctx, cmd); err != nil {
				return fmt.Errorf("cannot record which tasks a dead worker was running: %w", err)
			}
		}
		for _, x := range note.Deaths {
			if state.Quarantined(x) {
				l.Logger.Error(
					"a task is quarantined: several workers in a row died while they ran it",
					"connector", x.Unit.Connector, "task", x.Unit.Task, "deaths", x.Count, "last", x.Reason,
				)
			}
		}
		l.Sessions.Noted(d.BootId)
	}
	return nil
}

// another adds a death to those of a task.
func another(old *commandv1.Deaths, d *clusterv1.Death, u *clusterv1.Unit, nowMS int64) *commandv1.Deaths {
	out := &commandv1.Deaths{
		Unit:       &commandv1.Unit{Connector: u.Connector, Task: u.Task},
		Count:      1,
		BootId:     d.BootId,
		LastUnixMs: nowMS,
		Reason:     d.Reason,
	}
	if nowMS-old.GetLastUnixMs() < inARow.Milliseconds() {
		out.Count, out.Alone = old.GetCount()+1, old.GetAlone()
	}
	if d.Alone.GetConnector() == u.Connector && d.Alone.GetTask() == u.Task {
		out.Alone++
	}
	return out
}

// suspected reports whether a task must start apart from other suspects. That ends when a further death would not count
// as the next in a row.
func suspected(d *commandv1.Deaths) bool {
	return state.Suspected(d) && time.Since(time.UnixMilli(d.LastUnixMs)) < inARow
}

// quarantine is why a task must not run, and what to do about it; empty: it may.
func quarantine(d *commandv1.Deaths) string {
	if !state.Quarantined(d) {
		return ""
	}
	return fmt.Sprintf(
		"quarantined: %d workers in a row died while they ran this task; the last one: %s. Give the nodes more memory, or lower the task's batches (max.bytes.in.flight, batch.max.records), then run millrace connector restart %s --only-failed",
		d.Count,
		d.Reason,
		shell.Word(d.Unit.Connector),
	)
}
