package mongocdc

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// namesNote is the partition of the note with announced.names.
var namesNote = map[string]any{"note": "mongodb.names"}

// listFirstNames makes the source's first list of collections, unless it is stored. Earlier
// releases stored none, so the known collections stand for it, unless the first load may not have
// described all of them.
func (s *stream) listFirstNames(ctx context.Context) error {
	a := &s.told
	if !s.set.events || a.names != nil {
		return nil
	}
	a.names, a.unsaved = map[string]bool{}, true
	for name := range a.known {
		a.names[name] = true
	}
	if isFirstLoad := s.snap.active && !s.snap.completed && !s.copies.hasLostLog(); len(a.known) > 0 && !isFirstLoad {
		return nil
	}
	list, _, err := s.set.collections(ctx, s.client)
	if err != nil {
		return fmt.Errorf("cannot make the first list of collections: %w", err)
	}
	for _, c := range list {
		a.names[c.String()] = true
	}
	return nil
}

// noteName records an event under a name, and reports whether the name appears with it.
func (a *announced) noteName(name string, kind connectors.TableEventKind) (appears bool) {
	isFirst, isUsed := a.names[name]
	switch {
	case a.names == nil || isFirst:
	case kind == connectors.TableDropped:
		delete(a.names, name)
		a.unsaved = true
	case !isUsed:
		a.names[name], a.unsaved = false, true
		return true
	}
	return false
}

// describeRenamed appends the first event under a collection's new name. It cannot wait for the
// reload: the name may be known already, and changes may come first.
func (s *stream) describeRenamed(records []record.Record, from, to collection) []record.Record {
	count := len(records)
	if records = s.describe(records, to); len(records) == count {
		records = append(records, s.event(to, connectors.TableDescribed))
	}
	records[count].Headers = cdc.Former{Schema: from.db, Name: from.name, Topic: s.set.topic(from)}.Headers()
	return records
}
