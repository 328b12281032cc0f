package follow

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

const notePrefix = "followed/"

// noteStore keeps the states in the connector's notes.
type noteStore struct {
	// notes is nil if the states are only in memory.
	notes  connectors.Notes
	logger *slog.Logger
	// required is false for a sink that only adds tables and columns. It continues without notes,
	// because its Kafka user may have no access to them.
	required bool
	saved    map[string]json.RawMessage
}

func (*noteStore) Identify(e *connectors.TableEvent, tp connectors.TopicPartition) *State {
	id := e.Connector + "/" + tables.IDOf(e)
	key := fmt.Sprintf("%s%s/%d/%s", notePrefix, tp.Topic, tp.Partition, id)
	return &State{Key: key, ID: id, Topic: tp.Topic, Partition: tp.Partition}
}

func (n *noteStore) Load(ctx context.Context) (states []*State, err error) {
	notes := n.saved
	if n.notes != nil {
		if notes, err = n.notes.Load(ctx); n.isFatal(ctx, err) {
			return nil, err
		}
	}
	saved := map[string]json.RawMessage{}
	for name, value := range notes {
		if !strings.HasPrefix(name, notePrefix) {
			continue
		}
		s := &State{Key: name}
		if err := json.Unmarshal(value, s); err != nil {
			return nil, connectors.Restart(fmt.Errorf("cannot read the sink's note %s: %w", name, err))
		}
		states, saved[name] = append(states, s), value
	}
	n.saved = saved
	return states, nil
}

// isFatal reports whether an error of the notes must end the call. Otherwise it stops using them.
func (n *noteStore) isFatal(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || n.required {
		return err != nil
	}
	n.logger.Warn("the sink will not notice tables and columns that are renamed during a restart", "err", err)
	n.notes = nil
	return false
}

func (n *noteStore) Save(ctx context.Context, states ...*State) error {
	var notes []connectors.Note
	for _, s := range states {
		value, err := json.Marshal(s)
		if err != nil {
			return err
		}
		if !slices.Equal(value, n.saved[s.Key]) {
			notes = append(notes, connectors.Note{Name: s.Key, Value: value})
		}
	}
	if n.notes != nil && len(notes) > 0 {
		if err := n.notes.Save(ctx, notes...); n.isFatal(ctx, err) {
			return err
		}
	}
	for _, note := range notes {
		n.saved[note.Name] = note.Value
	}
	return nil
}
