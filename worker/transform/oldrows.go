package transform

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// A handler gets the old row of an update or delete as a further change, just before the real one.
// Only its result reaches the output. An old value never bypasses a handler that can change rows,
// even if the new one has passed unchanged: a mask may depend on the value.

// oldRowPolicy decides which old rows a step transforms.
type oldRowPolicy struct {
	tables  *regexp.Regexp
	matches map[[2]string]bool
	// deterministic means that the old row's results are exactly the earlier ones.
	deterministic bool
	// volatile are the results' columns whose earlier values cannot be computed again.
	volatile []string
	// used has the columns that the handler may read, unless it reads all.
	used     []string
	readsAll bool
	// selectsChanges marks a filter on before or changed, and ignoresRows one that reads no value.
	// Neither can judge an old row.
	selectsChanges, ignoresRows bool
}

// newOldRowPolicy returns nil for an empty value of transform.old.rows.
func newOldRowPolicy(tables string) *oldRowPolicy {
	pattern, err := regexp.Compile("^(?:" + tables + ")$")
	if tables == "" || err != nil { // the spec has checked it
		return nil
	}
	return &oldRowPolicy{tables: pattern, matches: map[[2]string]bool{}, deterministic: true, readsAll: true}
}

// oldRowsOfFunction returns nil if a further call could have an effect, or another result.
func oldRowsOfFunction(tables string, declared *transformv1.ChangeOptions) *oldRowPolicy {
	if !declared.Deterministic || declared.State {
		return nil
	}
	return newOldRowPolicy(tables)
}

func oldRowsOfMapping(tables string, e *expression) *oldRowPolicy {
	p := newOldRowPolicy(tables)
	if p == nil {
		return nil
	}
	usage := e.mapping.Usage()
	if usage.AllVolatile && !e.mapping.IsFilter() {
		return nil
	}
	p.deterministic, p.volatile, p.used, p.readsAll = usage.Stable, usage.Volatile, e.used, e.readsAll
	if e.mapping.IsFilter() {
		p.selectsChanges = usage.NeedsOldValues()
		p.ignoresRows = !usage.ReadsValues() && (!p.deterministic || e.mapping.UsesOp())
	}
	return p
}

// covers reports whether a change has an old row that some reader needs. p may be nil.
func (p *oldRowPolicy) covers(c *change.Change) bool {
	if p == nil || c.Op == change.Insert || len(c.Key) == 0 {
		return false
	}
	return c.Origin() == tableevent.OriginLog && p.coversTable(c.Table)
}

func (p *oldRowPolicy) coversTable(t *record.Table) bool {
	name := [2]string{t.Database, t.Name}
	matches, known := p.matches[name]
	if !known {
		if len(p.matches) >= matchesMax {
			clear(p.matches)
		}
		matches = p.tables.MatchString(t.Database + "." + t.Name)
		p.matches[name] = matches
	}
	return matches
}

func (p *oldRowPolicy) reads(column string) bool {
	return p.readsAll || slices.Contains(p.used, column)
}

// oldRow is the old row of a pending change.
type oldRow struct {
	change.Old
	// sent is its index in the batch, or -1 if it passes a filter without an evaluation.
	sent int
	// results are empty if the handler has failed or dropped the row.
	results []*transformv1.Change
}

// addOldRow adds the old row of a change to the batch, if the handler can transform it.
func (c *changeCall) addOldRow(m *kafka.Fetched, p *pending, nth int) {
	policy, old := c.oldRows, p.Old()
	isValue := func(f *change.Field) bool { return f.Type != change.Null && !slices.Contains(p.Key, f.Name) }
	switch {
	case len(old.Row) <= len(p.Key):
		return
	case p.Op == change.Delete && !slices.ContainsFunc(old.Row, isValue): // MongoDB's unlogged values are NULL
		return
	case policy.ignoresRows || policy.selectsChanges && p.Op == change.Update:
		p.old = &oldRow{Old: old, sent: -1}
		return
	case slices.ContainsFunc(old.Unknown, policy.reads) || old.Row.Missing(c.masked) != "":
		return
	}
	extra := pending{Change: p.Change, message: p.message, isOld: true}
	if c.addChange(m, &extra, nth) != nil { // the real change reports this, if it matters there
		return
	}
	sent := c.batch.Changes[extra.sent]
	if c.isMapping { // a filter turns only an update into a delete
		sent.Op, sent.Row, sent.Before = change.Update, old.Row, p.Row
	} else { // as in a load
		sent.Op, sent.Row, sent.Before, sent.Changed, sent.Id = change.Insert, old.Row, nil, nil, sent.Id+".old"
	}
	old.Unknown = slices.Concat(old.Unknown, policy.volatile)
	p.old = &oldRow{Old: old, sent: extra.sent}
	extra.old = p.old
	c.pending = append(c.pending, extra)
}

// isFinal reports whether a retry would give the same result.
func isFinal(r *transformv1.ChangeResult) bool {
	if r.Action == transformv1.Action_ACTION_FAIL {
		return !r.Retriable
	}
	return r.Action != transformv1.Action_ACTION_UNSPECIFIED
}

// attachOld gives a result the old row with its table and key. It returns false for the delete of a
// row that has never passed the step.
func (c *changeCall) attachOld(p pending, to *change.Result, topic string) (wanted bool) {
	if p.old == nil || to.Op == change.Insert || len(to.Key) == 0 {
		return true
	}
	if p.old.sent < 0 {
		if to.Op == p.Op {
			to.Old = p.old.Old
		}
		return true
	}
	for _, x := range slices.Backward(p.old.results) {
		row, isSameTable := change.Row(x.Row).Without(p.old.Unknown), cmp.Or(x.Table, p.Table.Name) == to.Table
		if x.Op == change.Delete || x.Topic != topic || !isSameTable {
			continue
		}
		if row.HasKeyOf(to.Row, to.Key) {
			to.Old = change.Old{Row: row, Unknown: p.old.Unknown}
			return true
		}
	}
	switch {
	case len(p.old.results) == 0 || !c.oldRows.deterministic:
	case to.Op == change.Delete: // an earlier version of a function may have passed the row
		return !c.isMapping || c.options.Deletes || !p.HasLoggedOld()
	case len(p.Row) == len(p.Table.Columns):
		to.Op = change.Insert
	}
	return true
}
