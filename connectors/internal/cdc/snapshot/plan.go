package snapshot

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Listed is a table of the initial snapshot.
type Listed struct {
	Rows    int64 // an estimate
	Keyless bool
}

func sortedNames[K Name](tables map[K]Listed) []K {
	return slices.SortedFunc(maps.Keys(tables), func(a, b K) int { return cmp.Compare(a.String(), b.String()) })
}

// Plan says what the initial snapshot reads. It is called before Run and Emit.
func (n *Snapshot[K, P, T]) Plan(tables map[K]Listed) {
	n.tables = slices.DeleteFunc(sortedNames(tables), n.expected)
	n.index, n.progress = make(map[K]int, len(n.tables)), make([]Progress, len(n.tables))
	for i, id := range n.tables {
		name, t := id.String(), tables[id]
		n.estimates += t.Rows
		within := func(run [2]string) bool { return run[0] <= name && name <= run[1] }
		if name <= n.at.Through || slices.ContainsFunc(n.at.Runs, within) {
			n.at.Tables[name] = Progress{Done: true}
		}
		if n.index[id], n.progress[i] = i, n.at.Tables[name]; n.progress[i].Done {
			continue
		}
		n.todo = append(n.todo, id)
		if t.Keyless && (!n.announcer.isOn || n.announcer.Options.ReadsPart(name)) { // otherwise Omits decides
			n.drop[id] = true
		}
	}
}

// planned reports whether the initial snapshot has yet to finish a table.
func (n *Snapshot[K, P, T]) planned(id K) bool {
	if !n.at.Active {
		return false
	}
	at, ok := n.index[id]
	return ok && !n.progress[at].Done
}

func (n *Snapshot[K, P, T]) setProgress(id K, p Progress) {
	n.at.Tables[id.String()] = p
	if at, ok := n.index[id]; ok {
		n.progress[at] = p
	}
}

// runMin is the length from which an offset stores a range of finished tables instead of their names.
const runMin = 8

// Describe returns the snapshot's part of the next offset. Its size does not grow with the number of finished tables.
func (n *Snapshot[K, P, T]) Describe() Stored {
	if n == nil {
		return Stored{}
	}
	p := Stored{Requests: n.at.Requests, Completed: n.at.Completed, Stale: n.at.Stale, Empty: n.encodeEmpty()}
	if n.announcer.isOn {
		p.Events = n.at.Events
	}
	if n.at.Active {
		n.describeInitial(&p)
	}
	return p
}

// describeInitial adds the progress of the running initial snapshot to an offset.
func (n *Snapshot[K, P, T]) describeInitial(p *Stored) {
	p.Active, p.Completed, p.Tables = true, false, map[string]Progress{}
	for i := 0; i < len(n.tables); i++ {
		end := i
		for end < len(n.tables) && n.progress[end].Done {
			end++
		}
		switch {
		case i == 0 && end > 0:
			p.Through, i = n.tables[end-1].String(), end-1
		case end-i >= runMin:
			p.Runs, i = append(p.Runs, [2]string{n.tables[i].String(), n.tables[end-1].String()}), end-1
		case end > i || len(n.progress[i].After) > 0:
			p.Tables[n.tables[i].String()] = n.progress[i]
		}
	}
}

func (n *Snapshot[K, P, T]) reportProgress(out map[string]string) {
	if n.chunks > 0 || n.at.Active {
		out["snapshot_rows"] = strconv.FormatInt(n.rows.Load(), 10)
		out["snapshot_chunks"] = strconv.FormatInt(n.chunks, 10)
	}
	if !n.at.Active {
		return
	}
	done := 0
	for i := range n.progress {
		if n.progress[i].Done {
			done++
		}
	}
	out["phase"] = "snapshot"
	out["snapshot_tables"] = fmt.Sprintf("%d/%d", done, len(n.tables))
	out["snapshot_rows_estimated"] = strconv.FormatInt(max(n.estimates, n.rows.Load()), 10)
}

// dropChanges makes the stream leave out the changes of a table until its read has ended.
func (n *Snapshot[K, P, T]) dropChanges(id K) { n.drop[id] = true }

func (n *Snapshot[K, P, T]) admitChanges(id K) { delete(n.drop, id) }

func (n *Snapshot[K, P, T]) countRows(rows int) { n.rows.Add(int64(rows)) }

func (n *Snapshot[K, P, T]) countChunk(rows int) {
	n.countRows(rows)
	n.chunks++
}
