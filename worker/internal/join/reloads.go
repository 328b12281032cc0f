package join

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// audience says who gets the marked results. The zero value means all sinks.
type audience struct {
	// sinks is a list as in TableEvent.For.
	sinks string
	// silent leaves out all results, and noDeletes the deletes.
	silent, noDeletes bool
}

// reloader decides which sinks get the results of reloads. The package's comment has the rules.
type reloader struct{ *engine }

// audienceOf returns who gets the results that the running reload of an input causes.
func (r reloader) audienceOf(in *input) audience {
	l := &r.ledger
	t, running := l.Running[in.name]
	if !running || in != r.inputs[0] {
		return audience{silent: running && !t.isPlain()}
	}
	if _, withholds := l.recipients(t); !l.Deferred && (withholds || t.limitsAny()) {
		l.Deferred = true
		l.save(r.tx)
	}
	return audience{sinks: t.For, silent: l.Deferred}
}

// noteSilentChange is called when a part changes results that no sink gets.
func (r reloader) noteSilentChange() {
	if l := &r.ledger; !l.Behind || l.Current != nil {
		l.Behind, l.Current = true, nil
		l.save(r.tx)
	}
}

// noteEvent follows the reloads of a stream's input. Their terms can change until they end.
func (r reloader) noteEvent(in *input, e *tableevent.Event) {
	l := &r.ledger
	defer l.save(r.tx)
	delete(l.Running, in.name)
	if e.Reload != "" {
		l.Running[in.name] = termsOf(e)
	}
	if e.Empties() && termsOf(e).isPlain() {
		r.forgetDepletion(in)
	}
	if in != r.inputs[0] {
		return
	}
	l.Event = new(*e)
	l.Event.Shortfall = nil // later reloads repeat the event
	if e.Kind == connectors.TableDropped {
		l.Event = nil
	}
	if e.Kind == connectors.TableReloadBegun {
		l.Deferred = false
		l.noteCurrent(e.For)
	}
}

// forgetDepletion is called for an input that is rightly empty. Without the first one, there are no
// results that could overwrite a copy.
func (r reloader) forgetDepletion(in *input) {
	for _, other := range r.inputs {
		if other == in || in == r.inputs[0] {
			delete(r.ledger.Had, other.name)
			delete(r.ledger.Inherited, other.name)
		}
	}
}

// sweep removes the rows of an input that its ended reload has not repeated.
func (r reloader) sweep(ctx context.Context, in *input, e *tableevent.Event, partition int32, began int64) error {
	if err := r.noteDepletion(ctx, in, e, began); err != nil {
		return err
	}
	if err := r.address(ctx, r.audienceOf(in)); err != nil {
		return err
	}
	_, err := in.sweep(ctx, partition, began)
	return err
}

// noteOmission follows a message that says that an earlier connector has skipped a row of a reload.
func (r reloader) noteOmission(m *kafka.Fetched) {
	o, isOmission := tableevent.OmissionOf(m)
	for _, in := range r.inputs {
		if isOmission && o.IsOfReload() && in.shape.Label.Table == o.Table {
			in.cancelSweep(m.Partition)
		}
	}
}

// noteRejected is noteOmission for a message that the operator itself rejects.
func (r reloader) noteRejected(ctx context.Context, m *kafka.Fetched, inputs []*input) error {
	for _, mark := range tableevent.ReloadOmissions(m, "", contract.ToleratedInReload) {
		for _, in := range inputs {
			in.cancelSweep(m.Partition)
		}
		if err := r.tx.Emit(ctx, mark); err != nil {
			return err
		}
	}
	return nil
}

// cancelSweep keeps a running reload from removing rows, because the source has one that the reload
// lacks. No stored row is older than the offset 0.
func (in *input) cancelSweep(partition int32) {
	if in.shape.Reloads[partition] > 0 {
		in.shape.Reloads[partition] = 0
		in.saveShape()
	}
}

// noteDepletion runs before a sweep. The sinks count the lost rows of a join's root themselves.
func (r reloader) noteDepletion(ctx context.Context, in *input, e *tableevent.Event, began int64) error {
	l := &r.ledger
	defer l.save(r.tx)
	if !e.Depleted {
		delete(l.Inherited, in.name)
	} else if !l.Inherited[in.name] {
		l.Inherited[in.name], l.Consenting = true, nil
	}
	if in == r.replaced || termsOf(e).isPlain() {
		return nil
	}
	all, stale, err := in.count(ctx, began)
	if err == nil && guard.DeletesMuch(stale, all) {
		l.Had[in.name], l.Consenting = max(l.Had[in.name], all), nil
	}
	return err
}

// reviewDepletion forgets the inputs that have most of their former size again.
func (r reloader) reviewDepletion(ctx context.Context) error {
	if first := r.inputs[0]; first.isEmpty() {
		r.forgetDepletion(first)
	}
	for _, in := range r.inputs {
		had, depleted := r.ledger.Had[in.name]
		if !depleted {
			continue
		}
		rows, _, err := in.count(ctx, 0)
		if err != nil {
			return err
		}
		if !guard.DeletesMuch(had-rows, had) {
			delete(r.ledger.Had, in.name)
		}
	}
	return nil
}

// publish repeats an event of the first input for the table of the results.
func (r reloader) publish(ctx context.Context, m *kafka.Fetched, e tableevent.Event) error {
	if e.Kind != connectors.TableReloadEnded {
		return r.announce(ctx, m, e)
	}
	if err := r.reviewDepletion(ctx); err != nil {
		return err
	}
	l, t := &r.ledger, termsOf(&e)
	l.Consenting = l.Consenting.with(t.consenting()...)
	sinks, withholds := l.recipients(t)
	e.Depleted = l.isDepleted() && !l.Consenting.covers("")
	if withholds {
		// A new reload has no rows from the log either. So the other sinks find all rows stale, and ask.
		e.Reload, e.Limited, e.Exempt = e.Reload+"-", "*", ""
		if err := r.begin(ctx, m, e); err != nil {
			return err
		}
	}
	if withholds || l.Deferred || r.replaced == nil {
		if err := r.repeatResults(ctx, audience{sinks: sinks, noDeletes: termsOf(&e).limitsAny()}); err != nil {
			return err
		}
		l.noteCurrent(t.For)
	}
	return r.announce(ctx, m, e)
}

func (r reloader) begin(ctx context.Context, m *kafka.Fetched, e tableevent.Event) error {
	e.Kind, e.Cause = connectors.TableReloadBegun, ""
	return r.announce(ctx, m, e)
}

func (r reloader) repeatResults(ctx context.Context, to audience) error {
	origin := cmp.Or(r.readOrigin, tableevent.OriginLoad)
	if err := cmp.Or(r.setOrigin(ctx, origin), r.address(ctx, to)); err != nil {
		return err
	}
	return r.writeAll(ctx)
}

// noteEnd is called when the output of an input's ended reload is complete.
func (r reloader) noteEnd(in *input, e *tableevent.Event) {
	l, t := &r.ledger, termsOf(e)
	delete(l.Running, in.name)
	if in == r.inputs[0] {
		l.Ended, l.Deferred = t, false
	} else if !r.isTruncation(e) && !slices.Contains(l.Owed, t) {
		l.Owed = append(l.Owed, t)
	}
	l.save(r.tx)
}

// settle reloads the results for the sinks of the parts' reloads, after the event m. It waits for a
// running reload of the root, which another one would abandon.
func (r reloader) settle(ctx context.Context, m *kafka.Fetched) error {
	l := &r.ledger
	if _, running := l.Running[r.inputs[0].name]; running || l.Event == nil {
		return nil
	}
	for len(l.Owed) > 0 {
		if l.Behind && !l.Current.covers(l.Owed[0].For) {
			l.Passed, l.Deferred = m.Offset+1, true
			l.save(r.tx)
			if err := r.reloadResults(ctx, m, l.Owed[0]); err != nil {
				return err
			}
		}
		l.Owed, l.Deferred = l.Owed[1:], false
		l.save(r.tx)
	}
	return nil
}

func (r reloader) reloadResults(ctx context.Context, cause *kafka.Fetched, t terms) error {
	l := &r.ledger
	if t != l.Ended || t == (terms{}) { // a decision about a part is none about the root's copy
		t = terms{For: t.For, Limited: "*"}
	}
	e := *l.Event
	e.Kind, e.Cause, e.New, e.Rename = connectors.TableReloadEnded, "", false, nil
	e.Reload = fmt.Sprint(cause.Topic, "@", cause.Offset, ".", len(l.Owed))
	t.setIn(&e.TableEvent)
	e.Ordered, e.Gap = false, "" // they belong to the root's last event
	m := &kafka.Fetched{
		Topic: cause.Topic, TimestampMS: cause.TimestampMS, Headers: []kafka.Header{r.inputs[0].shape.Label.Header()},
	}
	if err := cmp.Or(r.setOrigin(ctx, tableevent.OriginReload), r.begin(ctx, m, e)); err != nil {
		return err
	}
	return r.publish(ctx, m, e)
}
