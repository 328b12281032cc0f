package join

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// terms are the fields of a reload's events that say which sinks get it, and what it may remove.
type terms struct {
	For, Limited, Exempt, Keeping, Confirmed string `json:",omitempty"`
}

func termsOf(e *tableevent.Event) terms {
	return terms{e.For, e.Limited, e.Exempt, e.Keeping, e.Confirmed}
}

func (t terms) setIn(e *connectors.TableEvent) {
	e.For, e.Limited, e.Exempt, e.Keeping, e.Confirmed = t.For, t.Limited, t.Exempt, t.Keeping, t.Confirmed
}

func splitSinks(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

func (t terms) limits(sink string) bool {
	var e connectors.TableEvent
	t.setIn(&e)
	removal, _ := e.RemovalFor(sink)
	return removal != connectors.RemoveAll
}

// limitsAny reports whether some sink must count the rows that the reload removes.
func (t terms) limitsAny() bool {
	return slices.ContainsFunc(splitSinks(cmp.Or(t.For, t.Limited+","+t.Keeping)), t.limits)
}

// isPlain reports whether all sinks follow the reload without a limit.
func (t terms) isPlain() bool { return t.For == "" && !t.limitsAny() }

// consenting returns the sinks that have asked for the present results, whatever they overwrite.
func (t terms) consenting() []string {
	return slices.DeleteFunc(splitSinks(cmp.Or(t.For, t.Confirmed)), t.limits)
}

// sinkSet is a set of sinks. The member * stands for all.
type sinkSet []string

func (s sinkSet) with(sinks ...string) sinkSet {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s, sinks))))
}

func (s sinkSet) lacks(sink string) bool {
	return !slices.Contains(s, sink) && !slices.Contains(s, "*")
}

// covers takes a list as in TableEvent.For.
func (s sinkSet) covers(list string) bool {
	return !slices.ContainsFunc(splitSinks(cmp.Or(list, "*")), s.lacks)
}

// nobody is a list of sinks that matches none. Later steps still get such results.
const nobody = "-"

// ledger is the stored account of the results that the sinks of a stream have got.
type ledger struct {
	// Running has the reloads in progress, by input.
	Running map[string]terms
	// Event is the last event of the first input, and Ended has the terms of its last reload.
	Event *tableevent.Event
	Ended terms
	// Deferred means that the first input's running reload has left out results.
	Deferred bool

	// Behind means that a part has changed without results. Current has the sinks that have got all
	// results since, and Owed the reloads of parts whose sinks may still need them.
	Behind  bool
	Current sinkSet
	Owed    []terms
	// Passed follows the last event whose own output is complete, and that has caused more reloads.
	Passed int64

	// Had has the former size of each depleted input. Inherited has the inputs that an earlier step
	// has made from a depleted one. Consenting are the sinks that get reloaded results all the same.
	Had        map[string]int64
	Inherited  map[string]bool
	Consenting sinkSet
}

const ledgerKey = "l"

func (l *ledger) load(tx Transaction) error {
	l.Running, l.Had, l.Inherited = map[string]terms{}, map[string]int64{}, map[string]bool{}
	if stored := tx.Get(ledgerKey); stored != nil {
		if err := json.Unmarshal(stored, l); err != nil {
			return fmt.Errorf("cannot read the state: %w", err)
		}
	}
	return nil
}

func (l *ledger) save(tx Transaction) {
	stored, _ := json.Marshal(l) // it has only texts and numbers
	tx.Put(ledgerKey, stored)
}

func (l *ledger) isDepleted() bool { return len(l.Had)+len(l.Inherited) > 0 }

// recipients returns the sinks that get the results of a reload, and whether it leaves out others.
func (l *ledger) recipients(t terms) (sinks string, withholds bool) {
	if !l.isDepleted() {
		return t.For, false
	}
	allowed := l.Consenting.with(t.consenting()...)
	if allowed.covers(t.For) {
		return t.For, false
	}
	if t.For != "" {
		allowed = slices.DeleteFunc(splitSinks(t.For), allowed.lacks)
	}
	return cmp.Or(strings.Join(allowed, ","), nobody), true
}

// noteCurrent takes a list as in TableEvent.For.
func (l *ledger) noteCurrent(sinks string) {
	l.Current = l.Current.with(splitSinks(cmp.Or(sinks, "*"))...)
}
