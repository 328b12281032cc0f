package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// The headers that say where a change comes from. Package tableevent declares them for the worker.
const (
	snapshotHeader    = "snapshot"
	reloadHeader      = "millrace.reload"
	originHeader      = "millrace.origin"
	transactionHeader = "millrace.transaction"
)

// Continuity is the part of a State that the gate keeps.
type Continuity struct {
	// Break is the incident that has cut the copy off from its source's log. While it is set, the
	// log's changes count as automatic.
	Break string `json:"break,omitempty"`
	// Covered is the incident of the running reload, if all former rows are saved or there were none.
	Covered string `json:"covered,omitempty"`
	// Withholds means that the running reload cannot save rows, and so only adds rows.
	Withholds bool `json:"withholds,omitempty"`
	// Keeps means that the copy may have kept rows, so the gate must look at the log's changes too.
	Keeps bool `json:"keeps,omitempty"`
	// Collects means that the deletes up to the table's next event are those of a delivery.
	Collects bool `json:"collects,omitempty"`
	// Lists has the tables with a list of such deletes: the copy, and those that a function makes of its
	// rows. The value is the table's size at the beginning of its question, or 0.
	Lists map[string]int64 `json:"lists,omitempty"`
}

// gate admits the rows for the copies of a pipeline, and saves those that they would replace (I10).
type gate struct {
	f       *Follower
	archive Archive
	saved   *savedTables
	// checksLog caches the result of needsLog, and listing the states with lists of deletes. Both are
	// nil after a change of the states.
	checksLog *bool
	listing   []*State
	// hasKept caches whether a copy has a table of kept rows.
	hasKept map[string]bool
	// positions are those of the running request.
	positions []guard.Position
}

// newGate returns nil outside a pipeline, where nobody would answer questions or expire saved rows.
func newGate(f *Follower) *gate {
	archive, ok := f.target.(Archive)
	if !ok || f.owners.claimant.Pipeline == "" {
		return nil
	}
	return &gate{f: f, archive: archive, saved: newSavedTables(f, archive), hasKept: map[string]bool{}}
}

// forget discards all that the gate has derived from the states. g may be nil.
func (g *gate) forget() {
	if g != nil {
		g.checksLog, g.listing = nil, nil
		clear(g.hasKept)
	}
}

// markOf returns the mark of a record. The rows of a pipeline's first load count as ordered.
func markOf(r *record.Record) (mark guard.Mark, isFirstLoad bool) {
	var hasTransaction, isSnapshot, isReload bool
	for i := range r.Headers {
		switch h := &r.Headers[i]; h.Key {
		case guard.MarkHeader:
			return guard.ParseMark(string(h.Value)), false
		case transactionHeader:
			hasTransaction = true
		case snapshotHeader:
			isSnapshot = true
		case reloadHeader:
			isReload = true
		case originHeader:
			isSnapshot, isReload = true, string(h.Value) != "load"
		}
	}
	if hasTransaction && !isSnapshot {
		mark.By = guard.ByLog
	}
	return mark, isSnapshot && !isReload
}

// HaveSameMark reports whether the same party has ordered two records, in the same incident.
func HaveSameMark(a, b *record.Record) bool {
	markA, _ := markOf(a)
	markB, _ := markOf(b)
	return markA == markB
}

// admission has the records of a batch that share a copy, a mark and their columns.
type admission struct {
	table string
	mark  guard.Mark
	// incident is empty unless the former rows must be saved.
	incident string
	// sparesKept means that the records must leave kept rows alone.
	sparesKept bool
	// replacesKept means that the records come from the log, and end the keeping of their rows.
	replacesKept bool
	keys         Keys
	// records has the index of each key's record.
	records []int
}

func (a *admission) isFree() bool { return a.incident == "" && !a.sparesKept && !a.replacesKept }

func (a *admission) add(index int, c *record.ChangeEvent) {
	for _, row := range []record.Row{c.Before, c.After} {
		lacksValue := func(at int) bool { return at >= len(row) || row[at].Kind <= record.KindNull }
		if !slices.ContainsFunc(c.Table.Key, lacksValue) {
			a.keys.Rows, a.records = append(a.keys.Rows, row), append(a.records, index)
		}
	}
}

// Admit saves the rows that automatic records would delete or overwrite. A sink calls it with each
// batch before it reads the batch, and then writes the result. In that, a record that must not be
// written has only its place. A lasting error blames a record.
func (f *Follower) Admit(ctx context.Context, records []record.Record) ([]record.Record, error) {
	g := f.gate
	if g != nil {
		if err := runSteps(ctx, f.Load, f.owners.awaitFormerOwners); err != nil {
			return nil, err
		}
	}
	if err := f.forecast(ctx, records); err != nil {
		return nil, err
	}
	if g == nil {
		return records, nil
	}
	refused, err := deleteList{g}.collect(ctx, records)
	if err != nil {
		return nil, err
	}
	records, refused = without(records, refused), nil
	all, err := g.sort(ctx, records)
	if err != nil {
		return nil, err
	}
	for _, a := range all {
		some, err := g.admit(ctx, a)
		if err != nil {
			return nil, blame(ctx, records, a.records[0], tables.OfTable(a.table, err))
		}
		refused = append(refused, some...)
	}
	records = without(records, refused)
	if err := g.noteLogged(ctx, records); err != nil {
		return nil, err
	}
	return records, nil
}

// without returns the records, in which those with some indexes have only their places.
func without(records []record.Record, indexes []int) []record.Record {
	if len(indexes) > 0 {
		records = slices.Clone(records)
	}
	for _, i := range indexes {
		records[i].Key, records[i].Value, records[i].Headers = nil, nil, nil
	}
	return records
}

func blame(ctx context.Context, records []record.Record, index int, err error) error {
	if !isLasting(ctx, err) {
		return err
	}
	return tables.BlameRecord(index, &records[index], err)
}

// sort returns the admissions of those records that need one.
func (g *gate) sort(ctx context.Context, records []record.Record) (all []*admission, _ error) {
	type kind struct {
		topic string
		table *record.Table
		mark  guard.Mark
	}
	var known map[kind]*admission
	for i := range records {
		r := &records[i]
		mark, isFirstLoad := markOf(r)
		if r.Value == nil || isFirstLoad || mark.IsUnbrokenLog() && !g.needsLog() {
			continue
		}
		id := kind{topic: r.Topic, mark: mark}
		if c, isChange := r.Value.(*record.ChangeEvent); isChange {
			id.table = c.Table
			if a := known[id]; a != nil && a.isFree() {
				continue
			}
		}
		table, c, err := g.locate(ctx, r)
		if err != nil {
			return nil, err
		}
		if c == nil {
			continue
		}
		a := known[id]
		if a == nil || a.table != table || a.keys.Table != c.Table {
			if a, err = g.newAdmission(ctx, table, mark, c.Table); err != nil {
				return nil, blame(ctx, records, i, tables.OfTable(table, err))
			}
			if known == nil {
				known = map[kind]*admission{}
			}
			known[id], all = a, append(all, a)
		}
		if !a.isFree() {
			a.add(i, c)
		}
	}
	return slices.DeleteFunc(all, func(a *admission) bool { return len(a.records) == 0 }), nil
}

// locate returns a record's copy and change. The change is nil if the sink will not write the
// record.
func (g *gate) locate(ctx context.Context, r *record.Record) (table string, c *record.ChangeEvent, err error) {
	table, c, err = g.f.target.Locate(ctx, r)
	switch {
	case err != nil && !isLasting(ctx, err):
		return "", nil, err
	case err != nil:
		return "", nil, nil //nolint:nilerr // the sink refuses the record too, with the better message
	case !g.f.transactional() && g.f.precedesEvent(g.f.stateOf(table, r, c), r): // Row drops it
		return "", nil, nil
	}
	return table, c, nil
}

// needsLog reports whether any copy must save rows for the changes of an unbroken log.
func (g *gate) needsLog() bool {
	if g.checksLog == nil {
		saves := func(s *State) bool { return s.brokenBy() != "" || s.Continuity.Keeps }
		g.checksLog = new(len(g.f.others(nil, saves)) > 0)
	}
	return *g.checksLog
}

// brokenBy returns the incident under which the log's changes of a copy are saved, or "".
func (s *State) brokenBy() string {
	if s.Continuity.Break == "" && s.Guard.asks() && !s.Dropped { // an earlier release has asked
		return "question"
	}
	return s.Continuity.Break
}

// newAdmission decides whether the records with a mark must save or spare rows. Without a key, a
// change names the whole former row, so it cannot replace an unrelated one.
func (g *gate) newAdmission(ctx context.Context, table string, mark guard.Mark, src *record.Table) (*admission, error) {
	a := &admission{table: table, mark: mark, keys: Keys{Table: src}}
	if !src.HasKey() || g.f.Shape == tables.History {
		return a, nil
	}
	a.incident = incidentOf(mark, g.f.StatesOf(table), time.Now())
	if mark.By == guard.ByLog {
		a.replacesKept = slices.ContainsFunc(g.f.StatesOf(table), func(s *State) bool { return s.Continuity.Keeps })
		return a, nil
	}
	var err error
	a.sparesKept, err = g.keeps(ctx, table)
	return a, err
}

// incidentOf returns the incident under which a change must save the former row, or "". states are
// those of its copy.
func incidentOf(mark guard.Mark, states []*State, now time.Time) string {
	incident := mark.Incident
	for _, s := range states {
		if mark.By == guard.ByLog || mark.By == guard.ByOrderedReload {
			incident = cmp.Or(incident, s.brokenBy())
		}
	}
	if incident == "" && (mark.By == guard.ByLog || mark.By == guard.ByOrderedReload) {
		return ""
	}
	isCovered := func(s *State) bool {
		return s.Loading() && s.Continuity.Covered != "" && cmp.Or(incident, s.Continuity.Covered) == s.Continuity.Covered
	}
	if slices.ContainsFunc(states, isCovered) {
		return ""
	}
	return cmp.Or(incident, now.UTC().Format("2006-01-02T15"))
}

// admit saves the former rows of an admission, and returns the records that must not be written.
func (g *gate) admit(ctx context.Context, a *admission) (refused []int, err error) {
	if err := g.f.tc.RequireSingleTask(ctx); err != nil {
		return nil, err
	}
	if err := g.f.CheckOwner(ctx, a.table); err != nil {
		return nil, err
	}
	if a.replacesKept {
		if err := g.saveReplacedKept(ctx, a); err != nil {
			return nil, err
		}
	}
	isKept, replaces := make([]bool, len(a.records)), make([]bool, len(a.records))
	if a.sparesKept {
		if isKept, err = g.archive.HasKeys(ctx, a.table, a.keys, g.f.keptName(a.table)); err != nil {
			return nil, err
		}
	}
	if a.incident != "" || slices.Contains(isKept, true) {
		exists, err := g.archive.HasKeys(ctx, a.table, a.keys, a.table)
		if err != nil {
			return nil, err
		}
		for i := range exists {
			isKept[i] = isKept[i] && exists[i]
			replaces[i] = exists[i] && !isKept[i] && a.incident != ""
		}
	}
	mayReplace := true
	if former := a.keys.only(replaces); len(former.Rows) > 0 {
		if mayReplace, err = g.saveFormer(ctx, a, former); err != nil {
			return nil, err
		}
	}
	for i, index := range a.records {
		if isKept[i] || replaces[i] && !mayReplace {
			refused = append(refused, index)
		}
	}
	return refused, nil
}

// saveFormer saves the rows that an admission would replace, and reports whether it may replace them.
func (g *gate) saveFormer(ctx context.Context, a *admission, former Keys) (mayReplace bool, err error) {
	states := g.f.StatesOf(a.table)
	if slices.ContainsFunc(states, func(s *State) bool { return s.Loading() && s.Continuity.Withholds }) {
		return false, nil // the end of the reload asks
	}
	source := former.Table.Database + "." + former.Table.Name
	err = g.saved.add(ctx, savedFor{a.table, source, a.incident}, func(to Destination) error {
		return g.archive.SaveKeys(ctx, a.table, former, to)
	})
	obstacle, isUnsaved := errors.AsType[unsavedError](err)
	isDecided := a.mark.By == guard.ByLog && slices.ContainsFunc(states, func(s *State) bool { return s.Guard.Kept })
	switch {
	case !isUnsaved:
		return true, err
	case a.mark.By == guard.ByUser || isDecided:
		return true, nil
	case len(states) == 0: // no state could hold a question, so the table waits
		return false, obstacle
	}
	return false, g.ask(ctx, states, obstacle)
}

// ask stores the question of a copy whose changes the gate has refused.
func (g *gate) ask(ctx context.Context, states []*State, obstacle error) error {
	for _, s := range states {
		if s.Guard.Unsaved == "" {
			s.Guard.Unsaved, s.Guard.Kept = obstacle.Error(), false
			g.f.showQuestions()
			if err := g.f.save(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// SaveBeside saves rows that an admitted record changes in another copy, as a foreign key's cascade
// does. save copies them to a table as Archive.SaveKeys does. It is not called if they need no saving.
func (f *Follower) SaveBeside(ctx context.Context, cause *record.Record, s *State, save func(Destination) error) error {
	mark, _ := markOf(cause)
	if f.gate == nil {
		return nil
	}
	incident := incidentOf(mark, f.StatesOf(s.Target), time.Now())
	if incident == "" {
		return nil
	}
	if err := f.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	err := f.gate.saved.add(ctx, savedFor{s.Target, s.Name, incident}, save)
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved && mark.By == guard.ByUser {
		return nil
	}
	return err
}

// isRequest reports whether an event is a guard.Request.
func isRequest(e *connectors.TableEvent) bool { return e.Kind == connectors.SavedRowsRequest }
