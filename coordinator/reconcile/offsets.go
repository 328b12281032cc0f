package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// offsets stores that sources have offsets, once for each that says so. A source whose offsets are gone later must not
// begin anew as one that never had any (I5).
func (l *Loop) offsets(ctx context.Context) error {
	var cmds []*commandv1.Command
	l.View(func(s *state.State) {
		for _, c := range s.Connectors() {
			if state.HasOffsets(c, s.Voids(c.Name)) {
				continue
			}
			epoch := c.OffsetsEpoch
			for i := int32(0); ; i++ { // also of a connector that was just stopped, and has no tasks any more
				st, known := l.Sessions.Status(state.UnitID{Connector: c.Name, Task: i})
				if !known {
					break
				}
				if st.GetProgress().GetHasOffsets() {
					epoch = max(epoch, st.Epoch)
				}
			}
			cmd := &commandv1.Command{
				ProposedUnixMs: time.Now().UnixMilli(),
				Kind: &commandv1.Command_NoteOffsets{
					NoteOffsets: &commandv1.NoteOffsets{Connector: c.Name, Epoch: epoch},
				},
			}
			cmd.Protocol = state.Needs(cmd)
			if epoch > c.OffsetsEpoch {
				cmds = append(cmds, cmd)
			}
		}
	})
	for _, cmd := range cmds {
		if _, err := l.Raft.Propose(ctx, cmd); err != nil {
			return fmt.Errorf("cannot store that %s has offsets: %w", cmd.GetNoteOffsets().Connector, err)
		}
	}
	return nil
}
