package follow

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// Some targets keep the row with the highest version, and derive versions from the offsets of each
// topic. A row that is put back needs the version of its own table's position. A higher one would
// hide the table's later changes, and a lower one would not replace the present row.

// VersionedArchive is the Archive of such a target.
type VersionedArchive interface {
	// RestoreAt names a table's next record. The rows of the following calls of Restore must replace
	// all earlier changes, and give way to that record.
	RestoreAt(next *record.Record)
}

// positionOf returns the position of a state's table during a request. It is zero if the request
// has none.
func (g *gate) positionOf(s *State) (found guard.Position) {
	for _, p := range g.positions {
		if p.Topic != s.Topic || p.Partition != s.Partition {
			continue
		}
		if p.Table == s.Name {
			return p
		}
		if p.Table == "" {
			found = p
		}
	}
	return found
}

// writersOf returns the states of a copy that have positions, if the target needs these. isApart
// means that the positions differ.
func (g *gate) writersOf(copyName string) (states []*State, isApart bool) {
	if _, hasVersions := g.archive.(VersionedArchive); !hasVersions {
		return nil, false
	}
	for _, s := range g.f.StatesOf(copyName) {
		if position := g.positionOf(s); position.Topic != "" {
			states = append(states, s)
			isApart = isApart || position != g.positionOf(states[0])
		}
	}
	return states, isApart
}

// mixesVersions reports whether the rows of a copy need different versions, and no column says which.
func (g *gate) mixesVersions(copyName string) bool {
	states, isApart := g.writersOf(copyName)
	return isApart && slices.ContainsFunc(states, func(s *State) bool { return !s.Layout.Has(g.f.Shard) })
}

// restore is Archive.Restore with the right version for each row.
func (g *gate) restore(ctx context.Context, from, copyName string) (refused int64, err error) {
	states, isApart := g.writersOf(copyName)
	if len(states) == 0 {
		return g.archive.Restore(ctx, from, copyName)
	}
	if !isApart {
		return g.restoreAt(ctx, states[0], from)
	}
	part := g.f.workKeys(copyName, "shard").Table
	for _, s := range states {
		n, err := g.restoreShard(ctx, s, from, part)
		if err != nil {
			return 0, err
		}
		refused += n
	}
	return refused, g.dropIfExists(ctx, part)
}

// restoreShard restores the rows of one shard, for which it replaces the table part.
func (g *gate) restoreShard(ctx context.Context, s *State, from, part string) (refused int64, err error) {
	if err := g.dropIfExists(ctx, part); err != nil {
		return 0, err
	}
	rows := Stale{Shard: Shard{g.f.Shard, s.Origin}}
	if err := g.archive.SaveAll(ctx, from, rows, Destination{Table: part}); err != nil {
		return 0, err
	}
	if exists, err := g.archive.HasTable(ctx, part); !exists || err != nil { // some targets create no empty table
		return 0, err
	}
	return g.restoreAt(ctx, s, part)
}

func (g *gate) restoreAt(ctx context.Context, s *State, from string) (refused int64, err error) {
	if target, hasVersions := g.archive.(VersionedArchive); hasVersions {
		position := g.positionOf(s)
		target.RestoreAt(&record.Record{Topic: position.Topic, Partition: position.Partition, Offset: position.Offset})
	}
	return g.archive.Restore(ctx, from, s.Target)
}
