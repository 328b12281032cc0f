package live

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// differenceBook keeps the differences of copies while a target of events asks about their tables.
// The Board's lock guards it.
type differenceBook struct {
	prefix string
	byCopy map[control.ID]control.Differences
	// encoded has the stored value of each entry.
	encoded map[control.ID][]byte
}

type storedDifferences struct {
	ID          control.ID          `json:"id"`
	Differences control.Differences `json:"differences"`
}

func loadDifferences(memory Memory, pipeline string) differenceBook {
	b := differenceBook{
		prefix: DifferencesPrefix + pipeline + "/",
		byCopy: map[control.ID]control.Differences{}, encoded: map[control.ID][]byte{},
	}
	for _, value := range memory.Restored(b.prefix) {
		var entry storedDifferences
		if json.Unmarshal(value, &entry) == nil {
			b.byCopy[entry.ID], b.encoded[entry.ID] = entry.Differences, value
		}
	}
	return b
}

// follow applies transitions. copies has the states after them. memory is nil after the pipeline's
// deletion.
func (b *differenceBook) follow(
	p *stored.Pipeline, changes []control.Transition, copies map[control.ID]control.Copy, memory Memory,
) {
	isInLostLog := func(t control.Transition) bool { return t.Before.Cause == control.LostLog }
	if memory == nil || len(b.byCopy) == 0 && !slices.ContainsFunc(changes, isInLostLog) {
		return
	}
	isAsked := map[control.ID]bool{} // by IDs without a target
	for id, c := range copies {
		if c.Missed.IsOpen() {
			isAsked[control.ID{Source: id.Source, Table: id.Table}] = true
		}
	}
	isWanted := func(id control.ID) bool { return isAsked[control.ID{Source: id.Source, Table: id.Table}] }
	for _, t := range changes {
		if !isInLostLog(t) || !isWanted(t.ID) || !hasAllRows(p, t.ID.Target) {
			continue
		}
		next := b.byCopy[t.ID].After(t, b.room())
		value, _ := json.Marshal(storedDifferences{t.ID, next}) // it has only text and bytes
		if !bytes.Equal(value, b.encoded[t.ID]) {
			b.byCopy[t.ID], b.encoded[t.ID] = next, value
			memory.Put(b.key(t.ID), value)
		}
	}
	for id := range b.byCopy {
		if !isWanted(id) {
			delete(b.byCopy, id)
			delete(b.encoded, id)
			memory.Put(b.key(id), nil)
		}
	}
}

func (b *differenceBook) key(id control.ID) string {
	return b.prefix + id.Source + "/" + id.Target + "/" + id.Table
}

func (b *differenceBook) room() int {
	room := control.DifferencesBytesMax
	for _, value := range b.encoded {
		room -= len(value)
	}
	return room
}

// hasAllRows reports whether a target keeps the rows as the shared steps give them. Behind a step
// of its own, a copy can be equal although rows have changed.
func hasAllRows(p *stored.Pipeline, target string) bool {
	return !p.End(target).AsTarget().Events && slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == target && len(t.Steps) == 0
	})
}

// ReplacementFor returns the rows that a target of events gets in place of its missed events.
func (b *Board) ReplacementFor(feed control.ID) (r control.Replacement) {
	b.locked(func() { r = control.ReplacementFor(feed, b.copies[feed].Missed, b.differences.byCopy) })
	return r
}
