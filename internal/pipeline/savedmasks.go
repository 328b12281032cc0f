package pipeline

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// Saved rows must not outlast a mask that hides their values. Nobody can tell whether a function or
// an edited mapping hides more than before, so each new one counts as stricter.

// maskPatience is the time after a new mask in which the loads for it begin.
const maskPatience = time.Minute

// maskStep stands for a step or a choice of columns that can hide values. Later releases read its JSON.
type maskStep struct {
	// ID is a hash of the definition.
	ID string `json:"id"`
	// Tables has the patterns of the tables that it applies to.
	Tables []string `json:"tables"`
	// Approved has the only columns that pass, if the step stands for such a list.
	Approved []string `json:"approved,omitempty"`
	// AddedUnixMS is the time at which an edit has added it. It is 0 once the copies have been loaded.
	AddedUnixMS int64 `json:"added,omitempty"`
}

func newMask(tables []string, definition ...any) maskStep {
	sum := sha256.Sum256(fmt.Append(nil, tables, definition))
	return maskStep{ID: hex.EncodeToString(sum[:8]), Tables: tables}
}

// masksOf returns the masks on the way to a target.
func (p *Pipeline) masksOf(target string) (masks []maskStep) {
	for _, step := range p.Route(anySource, target) {
		if !step.mayHide() {
			continue
		}
		for _, pattern := range tablesOf(step.PipelineStep) {
			masks = append(masks, newMask([]string{pattern}, step.Mapping, step.Function, step.Config))
		}
	}
	for _, s := range p.Spec.Sources {
		for _, key := range slices.Sorted(maps.Keys(s.Config)) {
			if strings.HasPrefix(key, "column.") || strings.HasPrefix(key, "field.") || strings.HasPrefix(key, transformsKey) {
				masks = append(masks, newMask(allTables, key, s.Config[key]))
			}
		}
	}
	for _, table := range slices.Sorted(maps.Keys(p.Spec.Approved)) {
		mask := newMask([]string{literal(table)}, "approved")
		mask.Approved = p.Spec.Approved[table]
		masks = append(masks, mask)
	}
	return masks
}

// isWithin reports whether a step hides nothing that an earlier one has let pass.
func (m maskStep) isWithin(old maskStep) bool {
	isRemoved := func(column string) bool { return !slices.Contains(m.Approved, column) }
	return m.ID == old.ID && !slices.ContainsFunc(old.Approved, isRemoved)
}

// isFirstList reports whether a step is a table's first list of approved columns. That needs no load,
// and usually has all columns.
func (m maskStep) isFirstList(before []maskStep) bool {
	return m.Approved != nil && !slices.ContainsFunc(before, func(old maskStep) bool { return old.ID == m.ID })
}

// hidesMore reports whether the masks after an edit may hide values of a saved table that those before
// it have let pass.
func hidesMore(before, after []maskStep, saved guard.SavedTable) bool {
	for _, m := range after {
		if !matcher(m.Tables...)(saved.Table) || slices.ContainsFunc(before, m.isWithin) {
			continue
		}
		if !m.isFirstList(before) || hasNewNames(m.Approved, strings.Split(saved.Columns, ",")) {
			return true
		}
	}
	return false
}

// checkSavedRows warns of the saved rows that an edit drops.
func (p *planner) checkSavedRows(entries []savedEntry) {
	for _, e := range entries {
		if e.Masked || !hidesMore(p.old.masksOf(e.Target), p.next.masksOf(e.Target), e.SavedTable) {
			continue
		}
		p.add(api.SeverityWarning, e.Target, connectors.Finding{
			Code: connectors.CodeSavedRowsDropped, Table: e.Table,
			Message: fmt.Sprintf("This edit may hide values of table %s, so Millrace will drop its saved rows in %s "+
				"(rows: %d).", e.Table, e.Name, e.Rows),
			Fix: "If you need these rows, copy that table before you apply the edit.",
		})
	}
}

// mayHide is false for a step that only adds columns.
func (s Step) mayHide() bool {
	if s.Mapping == "" {
		return !s.isOperator()
	}
	changed, known := exprcolumns.Analyze(s.Mapping).Changed()
	return !known || len(changed) > 0
}

// followMasks notes the masks that an edit has added.
func (h *history) followMasks(o observation, now time.Time) {
	next := map[string][]maskStep{}
	for _, sink := range o.With(api.RoleTarget) {
		before, isKnown := h.Masks[sink.Part]
		masks := append([]maskStep{}, o.masksOf(sink.Part)...)
		for i := range masks {
			m := &masks[i]
			if at := slices.IndexFunc(before, m.isWithin); at >= 0 {
				m.AddedUnixMS = before[at].AddedUnixMS
			} else if isKnown && !m.isFirstList(before) {
				m.AddedUnixMS = now.UnixMilli()
			}
			if m.AddedUnixMS > 0 && now.Sub(time.UnixMilli(m.AddedUnixMS)) > maskPatience && o.streamsAll(sink, m.Tables) {
				m.AddedUnixMS = 0
			}
		}
		next[sink.Part] = masks
	}
	h.Masks = next
}

// streamsAll reports whether a sink runs, and neither loads nor holds one of some tables.
func (o observation) streamsAll(sink Member, patterns []string) bool {
	matches, tables := matcher(patterns...), o.reportedTables(sink)
	isBehind := func(t api.TableProgress) bool { return t.State != api.TableStreaming && matches(t.Table) }
	return o.runs(sink) && len(tables) > 0 && !slices.ContainsFunc(tables, isBehind)
}

// isMaskedSince reports whether an edit has added a mask for a copy after a time.
func (h *history) isMaskedSince(target, table string, unixMS int64) bool {
	return slices.ContainsFunc(h.Masks[target], func(m maskStep) bool {
		return m.AddedUnixMS > unixMS && matcher(m.Tables...)(table)
	})
}

// isExplainedByLostLog reports whether a lost log has left so few changed rows that a new version of a
// function is not their cause. The saved rows may then be the only ones left.
func isExplainedByLostLog(c control.Copy) bool {
	changed := c.Repaired.Changed + c.Found.Changed
	return c.Cause == control.LostLog && c.Found.Exists() && guard.SafeCopyRows(changed) <= c.Found.CopyRows
}

// noteSavedRows takes the part of some transitions that concerns saved and kept rows. A load or a
// repair through a new mask or function may itself have saved the values that these hide.
func (w *watcher) noteSavedRows(changes []control.Transition) {
	for _, t := range changes {
		before, after := t.Before, t.After
		if before.Kept.Keys && !after.Kept.Keys && after.Phase != control.Gone {
			w.saved.noteReleased(t.ID)
		}
		isReloaded := after.Loads.ReloadedUnixMS > before.Loads.ReloadedUnixMS
		isRewritten := isReloaded || t.Reloaded || t.Repaired.Total() > 0
		if !isRewritten {
			continue
		}
		hasNewFunction := before.Version != after.Version && before.Connectors != control.Connectors{}
		isMasked := hasNewFunction && !isExplainedByLostLog(before)
		if isReloaded && !isMasked {
			w.board.locked(func() {
				isMasked = w.board.history.isMaskedSince(t.ID.Target, t.ID.Table, before.Loads.ReloadedUnixMS)
			})
		}
		if isMasked {
			w.followReports(w.latest)
			isOfCopy := func(e savedEntry) bool { return e.Target == t.ID.Target && e.Table == t.ID.Table }
			w.saved.change(isOfCopy, func(e *savedEntry) { e.Masked = true })
		}
	}
}
