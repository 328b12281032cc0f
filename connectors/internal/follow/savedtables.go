package follow

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

const (
	// savedTablesMax bounds the saved tables of one copy. So many incidents need a user's attention.
	savedTablesMax = 100
	// obstacleAge is the time for which the gate does not repeat a step that has failed.
	obstacleAge = time.Minute
)

// unsavedError says why the sink cannot save rows. It completes the sentence "… because".
type unsavedError string

func (e unsavedError) Error() string { return string(e) }

// savedFor identifies the saved rows of one copy in one incident.
type savedFor struct{ copyName, source, incident string }

type obstacle struct {
	err  unsavedError
	seen time.Time
}

// savedTables creates and counts the tables with saved rows. A note precedes each table, so that
// the leader can always name and expire it.
type savedTables struct {
	f       *Follower
	archive Archive
	isOff   bool
	// known has the tables by their names. It is nil until the notes are read.
	known map[string]guard.SavedTable
	// watched has the copies whose changes from the log the gate must note.
	watched map[string]bool
	// obstacles has the latest lasting errors, by table.
	obstacles map[string]obstacle
}

func newSavedTables(f *Follower, archive Archive) *savedTables {
	isOff := strings.EqualFold(strings.TrimSpace(f.tc.Config[guard.SavesKey]), "false")
	return &savedTables{f: f, archive: archive, isOff: isOff, obstacles: map[string]obstacle{}}
}

func (f *Follower) keptName(table string) string { return f.rename(table, guard.KeptName) }

func (f *Follower) keptKeys(table string) Destination {
	return f.keysIn(f.keptName(table), table)
}

func (f *Follower) savedName(table, id string) string {
	return f.rename(table, func(name string) string { return guard.SavedName(name, id) })
}

// workKeys returns a table of keys that the gate needs for a while.
func (f *Follower) workKeys(table, purpose string) Destination {
	name := f.rename(table, func(name string) string { return guard.WorkName(name, purpose) })
	return f.keysIn(name, table)
}

func (f *Follower) keysIn(name, copyName string) Destination {
	to := Destination{Table: name, KeysOnly: true}
	for _, s := range f.StatesOf(copyName) {
		to.Key = append(to.Key, s.Layout.Key...)
	}
	return to
}

// rename changes the last part of a table's name.
func (f *Follower) rename(table string, change func(name string) string) string {
	if f.WithName != nil {
		return f.WithName(table, change)
	}
	dot := strings.LastIndexByte(table, '.') + 1
	return table[:dot] + change(table[dot:])
}

func (t *savedTables) load(ctx context.Context) error {
	if t.known != nil {
		return nil
	}
	known := map[string]guard.SavedTable{}
	if t.f.tc.Notes != nil {
		notes, err := t.f.tc.Notes.Load(ctx)
		if err != nil {
			return err
		}
		for name, value := range notes {
			if table, ok := guard.ReadSavedNote(name, value); ok {
				known[table.Name] = table
			}
		}
	}
	t.known = known
	t.indexWatched()
	return nil
}

func (t *savedTables) indexWatched() {
	t.watched = map[string]bool{}
	for _, table := range t.known {
		if isWatched(table) {
			t.watched[table.Copy] = true
		}
	}
}

// store writes the note of a table, or deletes it if exists is false.
func (t *savedTables) store(ctx context.Context, table guard.SavedTable, exists bool) error {
	if old, had := t.known[table.Name]; had == exists && (!exists || old == table) {
		return nil
	}
	note := connectors.Note{Name: guard.SavedNotePrefix + table.Name}
	if exists {
		note.Value, _ = json.Marshal(table) // it has only text and numbers
	}
	if t.f.tc.Notes != nil {
		if err := t.f.tc.Notes.Save(ctx, note); err != nil {
			return err
		}
	}
	delete(t.known, table.Name)
	if exists {
		t.known[table.Name] = table
	}
	t.indexWatched()
	return nil
}

// attempt runs a step on a table. A lasting error may have ended the target's transaction, so
// attempt first returns it as retriable, and returns an unsavedError to the retry.
func (t *savedTables) attempt(ctx context.Context, table string, step func() error) error {
	if t.isOff {
		return unsavedError("the pipeline has verify.saved_rows: off")
	}
	if o := t.obstacles[table]; time.Since(o.seen) < obstacleAge {
		return o.err
	}
	err := step()
	if err == nil || !isLasting(ctx, err) {
		return err
	}
	t.obstacles[table] = obstacle{unsavedError(err.Error()), time.Now()}
	return connectors.Retriable(fmt.Errorf("cannot save rows of table %s: %s", table, err.Error()))
}

// add has save copy rows to the table of an incident.
func (t *savedTables) add(ctx context.Context, of savedFor, save func(to Destination) error) error {
	return t.addOfShard(ctx, of, "", save)
}

// addOfShard is add for the rows of one shard. An empty shard stands for any rows.
func (t *savedTables) addOfShard(ctx context.Context, of savedFor, shard string, save func(Destination) error) error {
	return t.attempt(ctx, of.copyName, func() error {
		// Other columns need another table. A new connector has other notes, and so other tables too.
		id := []any{t.f.tc.Connector, of.incident}
		for _, s := range t.f.StatesOf(of.copyName) {
			id = append(id, s.Layout.Columns)
		}
		table, err := t.entry(ctx, of, t.f.savedName(of.copyName, fmt.Sprint(id...)))
		if _, exists := t.known[table.Name]; !exists {
			table.Shard = shard
		} else if table.Shard != shard {
			table.Shard = ""
		}
		if err == nil {
			err = t.store(ctx, table, true)
		}
		if err != nil {
			return err
		}
		return save(Destination{Table: table.Name})
	})
}

// of returns the saved tables of a copy, in the order of their names. The notes must be loaded.
func (t *savedTables) of(copyName string) (all []guard.SavedTable) {
	for _, table := range t.known {
		if table.Copy == copyName {
			all = append(all, table)
		}
	}
	slices.SortFunc(all, func(a, b guard.SavedTable) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// edit changes the notes of a copy's saved tables.
func (t *savedTables) edit(ctx context.Context, copyName string, change func(*guard.SavedTable)) error {
	if err := t.load(ctx); err != nil {
		return err
	}
	for _, table := range t.of(copyName) {
		change(&table)
		if err := t.store(ctx, table, true); err != nil {
			return err
		}
	}
	return nil
}

// addWhole notes a table to which an event has copied all rows.
func (t *savedTables) addWhole(ctx context.Context, of savedFor, name string) error {
	if err := t.load(ctx); err != nil {
		return err
	}
	table := of.describe(name)
	table.Whole = true
	return t.store(ctx, table, true)
}

// pin keeps the saved rows of an incident from expiring. It returns their table, or "" if there is none.
func (t *savedTables) pin(ctx context.Context, copyName, incident string) (name string, _ error) {
	if err := t.load(ctx); err != nil {
		return "", err
	}
	for _, table := range t.known {
		if table.Copy == copyName && table.Incident == guard.IncidentID(incident) {
			table.Whole, name = true, table.Name
			if err := t.store(ctx, table, true); err != nil {
				return "", err
			}
		}
	}
	return name, nil
}

func (of savedFor) describe(name string) guard.SavedTable {
	return guard.SavedTable{
		Name: name, Copy: of.copyName, Table: of.source, Incident: guard.IncidentID(of.incident),
		Kind: guard.KindOf(of.incident), BeganUnixMS: time.Now().UnixMilli(), Uncounted: true,
	}
}

// entry returns the description of a table that is about to get rows.
func (t *savedTables) entry(ctx context.Context, of savedFor, name string) (guard.SavedTable, error) {
	if err := t.load(ctx); err != nil {
		return guard.SavedTable{}, err
	}
	if table, exists := t.known[name]; exists {
		table.Uncounted = true
		return table, nil
	}
	added, others := of.describe(name), 0
	ofSource, ofSteps := t.columnsOf(of.copyName)
	added.Columns, added.Added = strings.Join(ofSource, ","), strings.Join(ofSteps, ",")
	for _, table := range t.known {
		if table.Copy == of.copyName && !table.Whole {
			others++
			added.BeganUnixMS = max(added.BeganUnixMS, table.BeganUnixMS+1) // workers' clocks differ
		}
	}
	if others >= savedTablesMax {
		return guard.SavedTable{}, fmt.Errorf("the copy already has the saved rows of %d incidents", others)
	}
	return added, nil
}

// columnsOf returns a copy's columns. added has the known additions of steps and of the sink.
func (t *savedTables) columnsOf(copyName string) (ofSource, added []string) {
	for _, s := range t.f.StatesOf(copyName) {
		hasIDs := slices.ContainsFunc(s.Layout.Columns, func(c tables.KnownColumn) bool { return c.ID != 0 })
		for _, c := range s.Layout.Columns {
			names := &ofSource
			if hasIDs && c.ID == 0 || IsOwn(c.Name) || c.Name == t.f.Shard {
				names = &added
			}
			if !slices.Contains(*names, c.Name) {
				*names = append(*names, c.Name)
			}
		}
	}
	return ofSource, added
}

// countAll updates the uncounted tables. That of a running reload must keep its equal rows, because
// the reload may still replace them.
func (t *savedTables) countAll(ctx context.Context) error {
	newestFirst := func(a, b guard.SavedTable) int {
		return cmp.Or(cmp.Compare(b.BeganUnixMS, a.BeganUnixMS), cmp.Compare(a.Name, b.Name))
	}
	later := map[string][]guard.SavedTable{} // by copy
	for _, table := range slices.SortedFunc(maps.Values(t.known), newestFirst) {
		remains := true
		if table.Uncounted && (table.Whole || !slices.ContainsFunc(t.f.StatesOf(table.Copy), (*State).Loading)) {
			var err error
			if remains, err = t.count(ctx, table, isFollowed(table, later[table.Copy])); err != nil {
				return fmt.Errorf("cannot count the saved rows in table %s: %w", table.Name, err)
			}
		}
		if remains {
			later[table.Copy] = append(later[table.Copy], table)
		}
	}
	return nil
}

// checkAll compares the notes of the counted tables with the target. A user may have dropped a
// table, or restored the target to an earlier time.
func (t *savedTables) checkAll(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(t.known)) {
		if table := t.known[name]; !table.Uncounted && !table.Gone {
			if err := t.check(ctx, table); err != nil {
				return fmt.Errorf("cannot check the saved rows in table %s: %w", name, err)
			}
		}
	}
	return nil
}

func (t *savedTables) check(ctx context.Context, table guard.SavedTable) error {
	exists, err := t.f.gate.exists(ctx, table)
	if err != nil || exists && isPointer(table) {
		return err
	}
	if !exists {
		return t.discard(ctx, table.Name)
	}
	var kept Tally
	keeps, err := t.archive.HasTable(ctx, t.f.keptName(table.Copy))
	if err == nil && keeps && isWatched(table) && !table.Whole {
		kept, err = t.f.target.Count(ctx, table.Name, Stale{Only: t.f.keptName(table.Copy)}, nil)
		keeps = kept.Rows > 0
	}
	if err == nil {
		err = t.f.gate.takeBaseline(ctx, &table)
	}
	table.Unkept = !keeps
	t.f.afterCommit(func(ctx context.Context) error { return t.store(ctx, table, true) })
	return err
}

// exists reports whether the target has the table that a note stands for.
func (g *gate) exists(ctx context.Context, table guard.SavedTable) (bool, error) {
	if isPointer(table) {
		return g.archive.HasTable(ctx, g.f.keptName(table.Copy))
	}
	return g.archive.HasTable(ctx, table.Name)
}

// isFollowed reports whether one of the later tables belongs to another incident. An incident saves
// each key once, so that one may replace a row that has returned, without saving it. It cannot
// if both incidents concern different shards.
func isFollowed(table guard.SavedTable, later []guard.SavedTable) bool {
	isOther := func(other guard.SavedTable) bool {
		isApart := table.Shard != "" && other.Shard != "" && other.Shard != table.Shard
		return other.Kind == "" && other.Incident != table.Incident && !isApart
	}
	return table.Kind == "" && slices.ContainsFunc(later, isOther)
}

// count notes the size of a table, or discards an empty one.
func (t *savedTables) count(ctx context.Context, table guard.SavedTable, keepsEqual bool) (remains bool, _ error) {
	if err := t.f.gate.releaseReplaced(ctx, table); err != nil {
		return false, err
	}
	if table.Carried {
		if err := t.f.gate.returnCarried(ctx, &table); err != nil {
			return false, err
		}
		keepsEqual = table.Carried
	}
	saved, err := t.f.target.Inspect(ctx, table.Name)
	if err == nil && saved.HasRows && !table.Whole && !table.Misfit && !keepsEqual {
		saved, err = t.dropEqual(ctx, table, saved)
	}
	if err != nil {
		return false, err
	}
	if !saved.Exists || !saved.HasRows && !table.Whole {
		return false, t.discard(ctx, table.Name)
	}
	all, err := t.f.target.Count(ctx, table.Name, Stale{}, nil)
	if err != nil {
		return false, err
	}
	if err := t.f.gate.takeBaseline(ctx, &table); err != nil {
		return false, err
	}
	table.Rows, table.Uncounted = all.Rows, false
	t.f.afterCommit(func(ctx context.Context) error { return t.store(ctx, table, true) })
	return true, nil
}

// dropEqual removes the saved rows that the copy still has, and describes the rest. If the copy has
// lost a column, no row is equal.
func (t *savedTables) dropEqual(ctx context.Context, table guard.SavedTable, saved Copy) (Copy, error) {
	present, err := t.f.target.Inspect(ctx, table.Copy)
	if err != nil || !present.Exists || len(columnsBeyond(saved, present)) > 0 {
		return saved, err
	}
	rows := Destination{Table: table.Name}
	if table.UndoRule().Present {
		rows = t.f.keysIn(table.Name, table.Copy)
	}
	err = t.attempt(ctx, table.Name, func() error { return t.archive.DropEqual(ctx, rows, table.Copy) })
	if err != nil && !isLasting(ctx, err) {
		return saved, err
	}
	return t.f.target.Inspect(ctx, table.Name) // after a lasting error, the table only has too many rows
}

// discard drops a saved table, which may be that of an earlier connector.
func (t *savedTables) discard(ctx context.Context, name string) error {
	err := t.f.gate.dropIfExists(ctx, name, t.f.changedName(name), t.f.baselineName(name))
	if err == nil {
		t.f.afterCommit(func(ctx context.Context) error { return t.store(ctx, guard.SavedTable{Name: name}, false) })
	}
	return err
}
