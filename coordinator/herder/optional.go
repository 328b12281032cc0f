package herder

import (
	"context"

	"github.com/millrace/millrace/coordinator/session"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// EventLogger is a Cluster whose events the herder stores in Kafka, so that they outlive a leader.
type EventLogger interface {
	EventLog() session.EventLog
}

// EventLister is a Cluster that has only the events of the current leader.
type EventLister interface {
	Events(connector string) []session.Event
}

// ChangeNoter is a Cluster with a history of changes.
type ChangeNoter interface {
	// NoteChange adds a user's action to the history. It is for actions that store no Raft command.
	NoteChange(ctx context.Context, n *commandv1.NoteChange)
}

// optionalCluster calls the optional interfaces of a Cluster, and has a default for each.
type optionalCluster struct{ c Cluster }

func (oc optionalCluster) eventLog() session.EventLog {
	if c, ok := oc.c.(EventLogger); ok {
		return c.EventLog()
	}
	lister, _ := oc.c.(EventLister)
	return unstoredEvents{lister}
}

func (oc optionalCluster) noteChange(ctx context.Context, n *commandv1.NoteChange) {
	if c, ok := oc.c.(ChangeNoter); ok {
		c.NoteChange(ctx, n)
	}
}

// unstoredEvents is the event log of a Cluster that is no EventLogger. It never reports a leadership, so the herder
// stores nothing. lister may be nil.
type unstoredEvents struct{ lister EventLister }

func (u unstoredEvents) Events(connector string) []session.Event {
	if u.lister == nil {
		return nil
	}
	return u.lister.Events(connector)
}

func (unstoredEvents) Term() (session.Term, bool)                          { return session.Term{}, false }
func (unstoredEvents) Restore(session.Term, map[string][]session.Event)    {}
func (unstoredEvents) Unstored(session.Term) map[string][]session.Event    { return nil }
func (unstoredEvents) MarkStored(session.Term, map[string][]session.Event) {}
