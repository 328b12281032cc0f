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
	// isDropped means that the handler has dropped the row.
	isDropped bool
	// isKeyOnly means that the handler has got a delete with only the key, in place of the old row.
	isKeyOnly bool
	// isHidden means that the results only find stale rows, because no reader needs old values.
	isHidden bool
}

// take notes the handler's final result.
func (o *oldRow) take(r *transformv1.ChangeResult) {
	o.isDropped = r.Action == transformv1.Action_ACTION_DROP && !r.Ignore
	if r.Action == transformv1.Action_ACTION_REPLACE {
		o.results = r.Changes
	}
}

// former returns the rows that the handler has made of the old row of a change.
func (o *oldRow) former(of *change.Change) (rows []change.Output, isKnown bool) {
	rows = slices.DeleteFunc(appendOutputs(nil, of, o.results), func(x change.Output) bool {
		return (x.Op == change.Delete) != o.isKeyOnly
	})
	if o.isKeyOnly { // a handler may drop it for its missing values
		return rows, len(rows) > 0
	}
	return rows, len(o.results) > 0 || o.isDropped
}

// everyOldRow is the policy of a handler whose old rows only find its stale results.
var everyOldRow = oldRowPolicy{deterministic: true, readsAll: true}

// addOldCall adds the further change that precedes an update or delete, if there is a use for one.
func (c *changeCall) addOldCall(m *kafka.Fetched, p *pending, nth int) {
	if c.oldRows.covers(p.Change) {
		c.addOldRow(m, p, nth, c.oldRows)
	}
	mayMove := c.options.Deletes && c.isDeterministic && !c.destination
	if p.old != nil || !mayMove || p.Op != change.Update || len(p.Key) == 0 {
		return
	}
	if c.addOldRow(m, p, nth, &everyOldRow); p.old != nil {
		p.old.isHidden = true
		return
	}
	// Without the old row, only the handler's answer to a delete tells the keys that it has chosen.
	places := c.places.Of(p.Change)
	if len(places) > 0 && !slices.ContainsFunc(places, func(x change.Place) bool { return x.Rekeyed }) {
		return
	}
	if sent := c.addExtra(m, p, nth, &oldRow{isKeyOnly: true, isHidden: true}); sent != nil {
		sent.Op, sent.Row, sent.Before = change.Delete, p.Row.Only(p.Key), nil
		sent.Changed, sent.Unknown = nil, nil
	}
}

// addExtra adds a copy of a change to the batch, whose result goes to old. It returns nil if that
// fails; the real change reports this, if it matters there.
func (c *changeCall) addExtra(m *kafka.Fetched, p *pending, nth int, old *oldRow) *transformv1.Change {
	extra := pending{Change: p.Change, message: p.message, old: old, isOld: true}
	if c.addChange(m, &extra, nth) != nil {
		return nil
	}
	old.sent, p.old = extra.sent, old
	c.pending = append(c.pending, extra)
	sent := c.batch.Changes[extra.sent]
	sent.Id += ".old"
	return sent
}

// addOldRow adds the old row of a change to the batch, if the handler can transform it.
func (c *changeCall) addOldRow(m *kafka.Fetched, p *pending, nth int, policy *oldRowPolicy) {
	old := p.Old()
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
	old.Unknown = slices.Concat(old.Unknown, policy.volatile)
	switch sent := c.addExtra(m, p, nth, &oldRow{Old: old}); {
	case sent == nil:
	case c.isMapping: // it may read before
		sent.Op, sent.Row, sent.Before = change.Update, old.Row, p.Row
	default: // as in a load
		sent.Op, sent.Row, sent.Before = change.Insert, old.Row, nil
		sent.Changed, sent.Unknown = nil, nil
	}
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
	to.NamesChanged = c.oldReaders.covers(p.Change)
	if p.old == nil || p.old.isHidden || to.Op == change.Insert || len(to.Key) == 0 {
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
	isAnswered := len(p.old.results) > 0 || c.isMapping && p.old.isDropped
	switch {
	case !isAnswered || !c.oldRows.deterministic:
	case to.Op == change.Delete: // an earlier version of a function may have passed the row
		return !c.isMapping || c.options.Deletes || !p.HasLoggedOld()
	case len(p.Row) == len(p.Table.Columns):
		to.Op = change.Insert
	}
	return true
}
