package schedule

import (
	"cmp"
	"slices"
)

// Order says which changes of a table must wait for each other.
type Order uint8

const (
	// InOrder means that a run writes the table only when all earlier runs have committed.
	InOrder Order = iota
	// ByKey means that a change waits only for the previous change of its key.
	ByKey
	// DeletesFirst is ByKey for keys that the server may take for equal, such as 'a' and 'A'. A run
	// writes no row of the table before its deletes, which could otherwise remove that row.
	DeletesFirst
	// EachByKey is ByKey for a table in which each change counts, as in a history.
	EachByKey
)

// NoChange is the Previous of a key's first change.
const NoChange = -1

// Change is an insert, update or delete of a row.
type Change struct {
	// Position is the index of its record in the batch.
	Position int
	// Previous is the index of the key's previous change among those of the table, or NoChange.
	Previous int
	IsDelete bool
}

// Table has the changes of a table in ascending position.
type Table struct {
	Order   Order
	Changes []Change
}

// Batch describes the records before position End.
type Batch struct {
	Tables []Table
	End    int
	// CanCut reports whether a transaction of the source ends before the record at a position.
	CanCut func(position int) bool
}

// Write names a change by the index of its table, and its index in that table.
type Write struct {
	Table, Change int
	// After is the number of runs that must commit before the change is written.
	After int
}

// Run is one transaction of the target, for the records from From until before To.
type Run struct {
	From, To int
	// Writes are sorted by After, then by table, then by position. With InOrder or EachByKey, a
	// table has all of its changes there. Other tables have the last change of each key.
	Writes []Write
}

// CutFrom returns the first position from this one on at which a run may end.
func (b *Batch) CutFrom(position int) int {
	for position < b.End && !b.CanCut(position) {
		position++
	}
	return min(position, b.End)
}

// recordsFor returns the least number of records from a position on that make so many runs.
func (b *Batch) recordsFor(from, runs int) int {
	end := from
	for range runs {
		end = b.CutFrom(end + 1)
	}
	return end - from
}

// Cut divides about so many records into at most count runs of equal size. All records before from
// must be committed.
func (b *Batch) Cut(from, records, count int) []Run {
	var runs []Run
	for end := b.CutFrom(from + records); from < end; {
		share := max(1, (end-from)/(count-len(runs)))
		to := b.CutFrom(from + share)
		runs, from = append(runs, Run{From: from, To: to}), to
	}
	if len(runs) == 0 {
		return nil
	}
	for table := range b.Tables {
		b.addWrites(runs, table)
	}
	for _, run := range runs {
		slices.SortStableFunc(run.Writes, func(a, b Write) int { return cmp.Compare(a.After, b.After) })
	}
	return runs
}

// placement is the place of a change among the runs.
type placement struct {
	run, after int
	// isReplaced means that the same run has a later change of the key.
	isReplaced bool
}

// addWrites adds the changes of a table to their runs.
func (b *Batch) addWrites(runs []Run, table int) {
	t := &b.Tables[table]
	first, end := t.indexAt(runs[0].From), t.indexAt(runs[len(runs)-1].To)
	places := make([]placement, end-first)
	// deletesAfter has the latest After of the deletes in each run.
	deletesAfter := map[int]int{}
	run := 0
	for i, c := range t.Changes[first:end] {
		for c.Position >= runs[run].To {
			run++
		}
		place := placement{run: run}
		switch previous := c.Previous - first; {
		case t.Order == InOrder:
			place.after = run
		case previous < 0: // the key has no earlier change, or a committed one
		case places[previous].run == run:
			place.after = places[previous].after
			places[previous].isReplaced = t.Order != EachByKey
		default:
			place.after = places[previous].run + 1
		}
		if c.IsDelete && t.Order == DeletesFirst {
			deletesAfter[run] = max(deletesAfter[run], place.after)
		}
		places[i] = place
	}
	for i, place := range places {
		if !place.isReplaced {
			write := Write{Table: table, Change: first + i, After: max(place.after, deletesAfter[place.run])}
			runs[place.run].Writes = append(runs[place.run].Writes, write)
		}
	}
}

// indexAt returns the index of the first change at or behind a position.
func (t *Table) indexAt(position int) int {
	i, _ := slices.BinarySearchFunc(t.Changes, position, func(c Change, position int) int {
		return cmp.Compare(c.Position, position)
	})
	return i
}

// distinctKeys returns the number of writes that one transaction needs for all records from a position on.
func (b *Batch) distinctKeys(from int) (n int) {
	for i := range b.Tables {
		t := &b.Tables[i]
		first := t.indexAt(from)
		for _, c := range t.Changes[first:] {
			if c.Previous < first || t.Order == EachByKey {
				n++
			}
		}
	}
	return n
}
