package snapshot

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
)

// Listed is a table of the initial snapshot.
type Listed struct {
	Rows    int64 // an estimate
	Keyless bool
}

func sortedNames[K Name](tables map[K]Listed) []K {
	return slices.SortedFunc(maps.Keys(tables), func(a, b K) int { return cmp.Compare(a.String(), b.String()) })
}

// loadProgress knows which tables are being read, why, and how far. It belongs to the stream's
// goroutine. Others may read rows, and also todo and tables, which do not change after Plan.
type loadProgress[K Name] struct {
	at        *Stored
	announcer *announcer[K]

	// tables are all tables of the initial snapshot, sorted, and todo those that this task must
	// read.
	tables []K
	todo   []K
	// index has the positions in tables, and progress is at.Tables in that order.
	index    map[K]int
	progress []Progress
	// drop holds the unread tables without a key. Their reads contain their changes until then.
	drop      map[K]bool
	rows      atomic.Int64
	chunks    int64
	estimates int64
}

// Plan implements Snapshot.Plan.
func (n *loadProgress[K]) Plan(tables map[K]Listed) {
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
func (n *loadProgress[K]) planned(id K) bool {
	if !n.at.Active {
		return false
	}
	at, ok := n.index[id]
	return ok && !n.progress[at].Done
}

func (n *loadProgress[K]) setProgress(id K, p Progress) {
	n.at.Tables[id.String()] = p
	if at, ok := n.index[id]; ok {
		n.progress[at] = p
	}
}

// runMin is the length from which an offset stores a range of finished tables instead of their names.
const runMin = 8

// describeInitial adds the progress of the running initial snapshot to an offset.
func (n *loadProgress[K]) describeInitial(p *Stored) {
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

func (n *loadProgress[K]) reportProgress(out map[string]string) {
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
func (n *loadProgress[K]) dropChanges(id K) { n.drop[id] = true }

func (n *loadProgress[K]) admitChanges(id K) { delete(n.drop, id) }

func (n *loadProgress[K]) countRows(rows int) { n.rows.Add(int64(rows)) }

func (n *loadProgress[K]) countChunk(rows int) {
	n.countRows(rows)
	n.chunks++
}

// request is what is asked of a table, once it can be read; nil: nothing.
func (n *loadProgress[K]) request(id K) *Request {
	if r := n.at.Requests[id.String()]; r != nil && !r.Expected {
		return r
	}
	return nil
}

func (n *loadProgress[K]) expected(id K) bool {
	r := n.at.Requests[id.String()]
	return r != nil && r.Expected
}

// of is how far the read of a table is.
func (n *loadProgress[K]) of(id K) Progress {
	if r := n.request(id); r != nil {
		return r.Progress
	}
	return n.at.Tables[id.String()]
}

// advance notes how far the read of a table is.
func (n *loadProgress[K]) advance(id K, to Progress) {
	name := id.String()
	if to.Done {
		delete(n.drop, id)
	}
	if r := n.request(id); r != nil {
		r.Progress = to
		if to.Done {
			delete(n.at.Requests, name)
		}
		if !n.at.Active { // else the initial snapshot has come to it first, after a restart
			return
		}
	}
	n.setProgress(id, to)
}

// Dropping implements Snapshot.Dropping.
func (n *loadProgress[K]) Dropping(id K) bool { return n.drop[id] }

// Reading implements Snapshot.Reading.
func (n *loadProgress[K]) Reading(id K) bool {
	return n.planned(id) || len(n.at.Requests) > 0 && n.at.Requests[id.String()] != nil
}

// Withholds implements Snapshot.Withholds.
func (n *loadProgress[K]) Withholds(id K) bool {
	if len(n.at.Requests) == 0 {
		return false
	}
	r := n.at.Requests[id.String()]
	return r != nil && (r.Expected || r.New)
}

// awaitsLoad reports whether all rows of a table will be read, and no chunk with a key was emitted
// yet.
func (n *loadProgress[K]) awaitsLoad(id K) bool {
	if !n.Reading(id) {
		return false
	}
	r := n.at.Requests[id.String()]
	unread := len(n.of(id).After) == 0 || n.expected(id)
	return (r == nil || r.Where == "") && unread && !n.announcer.Options.ReadsPart(id.String())
}

// sinksOf returns the For of a table's request.
func (n *loadProgress[K]) sinksOf(id K) string {
	if r := n.request(id); r != nil {
		return r.For
	}
	return ""
}

// isReadOnRequest reports whether a table is reloaded although the log has all its changes.
func (n *loadProgress[K]) isReadOnRequest(id K) bool {
	r := n.request(id)
	isReload := r != nil && r.Where == "" && n.loadedBefore(id)
	return isReload && !n.planned(id) && !n.lacksChanges(id.String())
}

// lacksChanges reports whether the source knows that the log lacks changes of a table, which no
// finished reload has covered yet.
func (n *loadProgress[K]) lacksChanges(name string) bool {
	r := n.at.Requests[name]
	if r == nil {
		return n.awaitsRepair(name)
	}
	isLogged := r.Cause == "" || isRequested(r.Cause) || r.Cause == connectors.CauseCreatedAgain
	return n.awaitsRepair(name) || r.New || r.Expected || !isLogged
}

// awaitsRepair reports whether the log lacks changes of a table that not even a running reload
// covers.
func (n *loadProgress[K]) awaitsRepair(name string) bool {
	_, repeated := n.at.Events.repeats[name]
	stale, isStale := n.at.Stale[name]
	return repeated || isStale && stale.Cause != connectors.CauseCreatedAgain
}

// owesReload reports whether a read is unfinished. It ignores repeated reloads for changes after
// the given time, which never stop under constant writes.
func (n *loadProgress[K]) owesReload(until time.Time) bool {
	for _, r := range n.at.Requests {
		if !r.since.After(until) {
			return true
		}
	}
	for _, r := range n.at.Events.repeats {
		if !r.since.After(until) {
			return true
		}
	}
	return n.at.Active
}
