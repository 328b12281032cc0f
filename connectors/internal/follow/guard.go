package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Guard protects the rows of a copy from reloads that no user has confirmed (I10). The zero value
// protects nothing. A guard outlasts an abandoned reload, and so limits the next one.
type Guard struct {
	// Had is the number of rows that the copy had when the protection began.
	Had int64 `json:"had,omitempty"`
	// Spared is the number of rows that the last reload has not found, and has not removed.
	Spared int64 `json:"spared,omitempty"`
	// Listed is the number of rows that deliveries lack in the table ListedIn. Their deletes wait in a list.
	Listed   int64  `json:"listed,omitempty"`
	ListedIn string `json:"listed_in,omitempty"`
	// Examples lists some of their keys.
	Examples string `json:"examples,omitempty"`
	// Kept means that a user has chosen to keep these rows.
	Kept bool `json:"kept,omitempty"`
	// Backup is the saved table with the rows that a numbered table had before its latest loss.
	Backup string `json:"backup,omitempty"`
	// Unsaved says why the gate could not save rows, and so has refused automatic changes.
	Unsaved string `json:"unsaved,omitempty"`
}

// asks reports whether the copy waits for a user's decision.
func (g Guard) asks() bool { return g.Listed > 0 || (g.Spared > 0 || g.Unsaved != "") && !g.Kept }

// spares reports whether the stale rows of a reload must stay. Once rows are spared, only a limited
// reload that finds most of them again may remove the rest.
func (g Guard) spares(stale int64, removal connectors.Removal) bool {
	unrelated := g.Spared > 0 && removal != connectors.RemoveFew
	return stale > 0 && (g.Kept || g.Unsaved != "" || unrelated || guard.DeletesMuch(stale, g.Had))
}

// guardian applies a copy's Guard to an event.
type guardian struct{ *event }

// removal is TableEvent.RemovalFor. Only the stream of a pipeline has limits.
func (e *event) removal() (removal connectors.Removal, byUser bool) {
	if !e.Stream {
		return connectors.RemoveAll, false
	}
	return e.RemovalFor(e.f.tc.Connector)
}

// isLimited reports whether the event itself restricts the removal of rows.
func (e *event) isLimited() bool {
	removal, _ := e.removal()
	return removal != connectors.RemoveAll
}

// isGuarded reports whether the event must assume that the source has lost the rows of a state.
func (e *event) isGuarded(s *State) bool {
	_, byUser := e.removal()
	truncates := e.Kind == connectors.TableReloadBegun && e.Cause != ""
	return e.isLimited() || s.Guard != Guard{} && !byUser && !truncates
}

// update begins or ends the protection of the state's rows.
func (e guardian) update(ctx context.Context) error {
	s := e.s
	if e.takesAnswerWithoutReload() {
		return nil
	}
	if !e.isGuarded(s) || !e.copy.HasRows {
		s.Guard = Guard{}
		return nil
	}
	if !e.needsCount() {
		return nil
	}
	rows, err := e.countRows(ctx)
	switch {
	case err != nil:
		return err
	case rows == 0:
		s.Guard = Guard{}
		return nil
	case !e.isNumbered():
		s.Guard.Had = min(cmp.Or(s.Guard.Had, rows), rows)
	case s.Guard.asks(): // the rows in question are no longer in the copy
		s.Guard.Had = max(s.Guard.Had, rows)
	default:
		s.Guard.Had = rows
	}
	return nil
}

// takesAnswerWithoutReload reports whether the event is part of a user's reload that a function with
// state has turned into descriptions. At its end, the spared rows count as kept.
func (e guardian) takesAnswerWithoutReload() bool {
	removal, byUser := e.removal()
	if !byUser || e.Kind != connectors.TableDescribed || e.Reload != "" {
		return false
	}
	if g := &e.s.Guard; e.EndsHiddenReload && g.asks() {
		g.Kept, e.Unswept = true, removal == connectors.RemoveAll
	}
	return true
}

// needsCount reports whether the event, or the reload that it begins, can remove uncounted rows.
func (e guardian) needsCount() bool {
	s := e.s
	if e.Kind == connectors.TableReloadEnded {
		return s.Guard.Had == 0 && s.Begun.ID == e.Reload && s.Begun.Stamp > 0
	}
	return e.Kind != connectors.TableDescribed || s.Todo.Retire
}

func (e guardian) countRows(ctx context.Context) (int64, error) {
	all, err := e.f.target.Count(ctx, e.s.Target, Stale{Shard: e.shard()}, nil)
	if err != nil {
		return 0, fmt.Errorf("cannot count the rows of table %s: %w", e.s.Target, err)
	}
	return all.Rows, nil
}

// spareStale counts the rows that a sweep with a stamp or the side table would remove. It reports
// whether they must stay. Otherwise the protection ends.
func (e guardian) spareStale(ctx context.Context, stamp int64) (spared bool, err error) {
	s := e.s
	if s.Guard == (Guard{}) {
		return false, nil
	}
	var stale Tally
	counted, rows := true, Stale{Shard: e.shard(), Stamp: stamp, Except: e.kept}
	if sides, ok := e.f.target.(SideComparer); ok && s.Ended.Side != "" {
		stale, counted, err = sides.CountUnseen(ctx, s, s.Aliased(e.row.Table), rows, e.keyColumns())
	} else {
		stale, err = e.f.target.Count(ctx, s.Target, rows, e.keyColumns())
	}
	if err != nil {
		return false, fmt.Errorf("cannot count the stale rows of table %s: %w", s.Target, err)
	}
	if !counted { // ApplySide removes nothing either, and the protection continues
		return false, nil
	}
	removal, _ := e.removal()
	s.Guard.Kept = s.Guard.Kept || removal == connectors.RemoveNone
	if e.isNumbered() && e.Kind == connectors.TableReloadEnded {
		return e.spareNumbered(ctx, stale.Rows)
	}
	if !s.Guard.spares(stale.Rows, removal) {
		s.Guard, e.hasStaleRows = Guard{}, stale.Rows > 0
		return false, nil
	}
	s.Guard.Spared, s.Guard.Examples = stale.Rows, printKeys(stale.Keys)
	e.f.tc.Logger.Warn("the copy keeps rows that its source lacks", "table", e.Name, "rows", stale.Rows)
	return true, nil
}

// isNumbered reports whether the source numbers the rows, because the table has no key.
func (e guardian) isNumbered() bool {
	return slices.Contains(e.s.Layout.Key, contract.RowColumn) && !e.isIrreplaceable()
}

// spareNumbered is spareStale for a numbered table. Each reload numbers its rows from 1, so it has
// overwritten unrelated rows, and stale rows may repeat reloaded ones. The former rows therefore stay
// only in their saved table, unless the reload has found none or could not save them.
func (e guardian) spareNumbered(ctx context.Context, stale int64) (spared bool, _ error) {
	all, err := e.countRows(ctx)
	if err != nil {
		return false, err
	}
	g, found := &e.s.Guard, all-stale
	removal, _ := e.removal()
	lost, keeps := max(0, g.Had-found), removal == connectors.RemoveNone
	switch {
	case !keeps && g.Unsaved == "" && !guard.DeletesMuch(lost, g.Had):
		*g = Guard{}
		return false, nil
	case found == 0 || e.s.Continuity.Covered == "":
		g.Spared = lost
		return true, nil
	}
	backup, err := e.f.gate.saved.pin(ctx, e.s.Target, e.s.Continuity.Covered)
	if !g.asks() || g.Backup == "" { // an open question is about the rows before the first loss
		g.Backup = backup
	}
	g.Spared, g.Kept = lost, keeps
	return false, err
}

// spareReloaded ends a reload whose stale rows must stay, and reports whether it has done so.
func (e guardian) spareReloaded(ctx context.Context, stamp int64) (spared bool, err error) {
	s := e.s
	spared, err = e.spareStale(ctx, stamp)
	sides, compares := e.f.target.(SideComparer)
	switch {
	case !spared || !compares || s.Ended.Side != SideRows:
		return spared, err
	case s.Todo.AddKey: // the old rows do not fit the key
		return false, e.setAside(ctx)
	}
	return true, e.change(ctx, "add the reloaded rows to table "+s.Target, func() error {
		return sides.MergeSide(ctx, s, s.Aliased(e.row.Table), e.shard())
	})
}

// keyColumns returns the source's key, with the target's names.
func (e guardian) keyColumns() []string {
	return slices.DeleteFunc(slices.Clone(e.s.Layout.Key), func(name string) bool {
		return IsOwn(name) || name == e.f.Shard || !e.has(name) && !e.f.Schemaless
	})
}

func printKeys(keys [][]string) string {
	var texts []string
	for _, key := range keys {
		texts = append(texts, fmt.Sprintf("%.60q", strings.Join(key, ", ")))
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

// retire removes the rows of the table's predecessor, if they are not protected. A comparison or a
// reload follows a limited event, so that only other events ask at once.
func (e guardian) retire(ctx context.Context) error {
	if err := e.update(ctx); err != nil || e.isLimited() {
		return err
	}
	if spared, err := e.spareStale(ctx, 0); spared || err != nil {
		return err
	}
	return e.sweep(ctx, e.s, 0)
}

// setAside copies spared rows to another table, before a step that cannot leave them in place. The
// step stores the state first, so that a repetition does not replace that table.
func (e guardian) setAside(ctx context.Context) error {
	s := e.s
	if s.Guard.Spared == 0 || s.Guard.Backup != "" {
		return nil
	}
	if err := e.copyRows(ctx, s.Target, e.asideName(s.Target, s), e.shard()); err != nil {
		return err
	}
	s.Guard = Guard{}
	return nil
}

// dropTable keeps a protected copy whose table has vanished from the source.
func (e guardian) dropTable(ctx context.Context) error {
	s := e.s
	if err := e.update(ctx); err != nil {
		return err
	}
	// A renamed shard is loaded again, so its rows must go. The sweep sets spared rows aside.
	renamedShard := e.Cause != "" && e.shard() != Shard{} && len(e.peers()) > 0
	if s.Guard == (Guard{}) || renamedShard {
		return placer(e).dropTable(ctx)
	}
	e.f.tc.Logger.Warn("the sink keeps the copy of a table that its source lacks", "table", e.Name, "copy", s.Target)
	s.Dropped, s.Flaw = true, nil
	return reloader(e).abandon(ctx)
}

// Question returns the finding of a copy that waits for a user's decision, or nothing. The worker
// adds the commands, because only it knows the pipeline's name.
func (s *State) Question() []connectors.Finding {
	g := s.Guard
	gone := s.Dropped || s.Naming.Aside || s.Target == ""
	if !g.asks() || gone {
		return nil
	}
	message := fmt.Sprintf("A reload of table %s lacks %d of the %d rows of its copy %s",
		s.Name, g.Spared, max(g.Had, g.Spared), s.Target)
	if g.Listed > 0 {
		message = fmt.Sprintf("A delivery of table %s lacks %d of the %d rows of its copy %s",
			s.Name, g.Listed, s.Continuity.Lists[g.ListedIn], g.ListedIn)
	}
	if g.Unsaved != "" {
		message = fmt.Sprintf("Millrace must replace rows or values of table %s in its copy %s, and cannot save them "+
			"first: %s", s.Name, s.Target, g.Unsaved)
	}
	if g.Examples != "" {
		message += " (example keys: " + g.Examples + ")"
	}
	if g.Backup != "" {
		message += ". The table has no key, so any reloaded rows replace its content; " + g.Backup + " has the former rows"
	}
	source, _, _ := strings.Cut(s.ID, "/")
	return []connectors.Finding{{Code: connectors.CodeRepairUnconfirmed, Table: s.Name, Source: source, Message: message}}
}

// showQuestions reports the questions of all states. A transactional target does so at its commits.
func (f *Follower) showQuestions() {
	if f.transactional() {
		return
	}
	var found []connectors.Finding
	for _, s := range f.states {
		found = append(found, s.Question()...)
	}
	slices.SortFunc(found, func(a, b connectors.Finding) int { return cmp.Compare(a.Message, b.Message) })
	if len(found) > 0 || f.marks.showsQuestions {
		f.tc.SetFindings("unconfirmed deletions", found...)
	}
	f.marks.showsQuestions = len(found) > 0
}
