package mongocdc

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// copies has the collections whose copies can differ from them, by name. Every offset contains it. The stream's
// goroutine owns it.
type copies struct {
	// Dropped are dropped or renamed collections. They become stale when they get documents again.
	Dropped map[string]bool `json:"dropped,omitempty"`
	// Truncated are those of Dropped for which the targets of events have got a truncation.
	Truncated map[string]bool `json:"truncated,omitempty"`
	// Stale has the cause why copies may keep documents. A signal that requests the collection removes it.
	Stale map[string]string `json:"stale,omitempty"`
	// Requested are the collections to read after the initial snapshot. Each new request raises the number.
	Requested map[string]int `json:"requested,omitempty"`
	// For has the connectors.TableEvent.For of the requested collections that not all sinks need.
	For map[string]string `json:"for,omitempty"`
	// Served is the highest ID of a connectors.ReloadRequest that has become reloads.
	Served uint64 `json:"served,omitempty"`
	// Ordered is the same for contract.OrdersSignal.
	Ordered uint64 `json:"ordered,omitempty"`
	// Terms are those of the pending reloads.
	Terms map[string]contract.Terms `json:"terms,omitempty"`
	// Gap is the ID of the open gap. Doubted means that the initial snapshot follows a lost log instead.
	Gap     string `json:"gap,omitempty"`
	Doubted bool   `json:"doubted,omitempty"`
}

// droppedMax limits the size of an offset if an application keeps dropping collections with new names (I8).
const droppedMax = 250

func decodeCopies(text string) (*copies, error) {
	c := &copies{}
	var err error
	if text != "" {
		err = json.Unmarshal([]byte(text), c)
	}
	c.Dropped, c.Stale, c.Requested, c.For = orEmpty(c.Dropped), orEmpty(c.Stale), orEmpty(c.Requested), orEmpty(c.For)
	c.Terms, c.Truncated = orEmpty(c.Terms), orEmpty(c.Truncated)
	return c, err
}

func orEmpty[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

// copiesChanged prepares the text for the next offsets, and reports the stale collections.
func (s *stream) copiesChanged() {
	text, _ := json.Marshal(s.copies) // maps of plain values cannot fail
	if s.copiesText = string(text); s.copiesText == "{}" {
		s.copiesText = ""
	}
	s.reportGap()
	var found []connectors.Finding
	for _, name := range s.missing() {
		found = append(found, cdc.MissingFinding(name))
	}
	for _, name := range slices.Sorted(maps.Keys(s.copies.Stale)) {
		reloads := s.set.events && s.copies.Requested[name] > 0 && s.copies.For[name] == ""
		if s.set.filter.collection(split(name)) && !reloads {
			found = append(found, connectors.Finding{
				Code: connectors.CodeCopyDiffers, Action: connectors.ActionReload,
				Table:   name,
				Message: fmt.Sprintf("Collection %s %s, so its copies may differ from it", name, s.copies.Stale[name]),
				Fix:     "empty the copies if they have documents of an earlier collection",
			})
		}
	}
	s.setFindings("copies", found...)
}

// isAggregationOutput reports whether $out fills the collection, which it then renames.
func (c collection) isAggregationOutput() bool { return strings.HasPrefix(c.name, "tmp.agg_out.") }

// removesRows reports whether a command drops a captured collection, and does not just rename it.
func (s *stream) removesRows(c *change) bool {
	return c.ddlType == "ERASE" && s.set.filter.collection(c.coll) && !c.coll.isAggregationOutput()
}

func (c *copies) forgetDrop(name string) {
	delete(c.Dropped, name)
	delete(c.Truncated, name)
}

// noteDDL handles a dropped or renamed collection. The log has no events for the documents of either.
func (s *stream) noteDDL(c *change) {
	if name := c.coll.String(); s.set.filter.collection(c.coll) && !c.coll.isAggregationOutput() {
		for other := range s.copies.Dropped {
			if len(s.copies.Dropped) < droppedMax {
				break
			}
			s.copies.forgetDrop(other)
		}
		s.copies.forgetDrop(name)
		s.copies.Dropped[name] = true
		if s.set.stream && s.removesRows(c) {
			s.copies.Truncated[name] = true
		}
		delete(s.copies.Stale, name)
	}
	if name := c.to.String(); s.set.filter.collection(c.to) {
		// A change stream does not say whether the rename has replaced a collection.
		s.copies.forgetDrop(name)
		s.copies.Stale[name] = "was renamed from " + c.coll.String() + " and may have replaced another collection"
		if s.set.snapshotMode != "no_data" {
			s.request(name)
		}
	}
	s.told.forgetIdentities(c)
	s.copiesChanged()
}

// endRead discards the running read of a collection that is gone.
func (s *stream) endRead(c collection) {
	for _, w := range s.snap.windows[c] {
		w.void = true
	}
	if s.snap.active {
		s.snap.progress[c.String()] = progress{Done: true}
	}
}

// truncate returns the record that empties the copies of a dropped collection. They then need no
// finding if the collection is created again.
func (s *stream) truncate(c collection, src record.Source) record.Record {
	s.endRead(c)
	s.copies.forgetDrop(c.String())
	s.copiesChanged()
	t := &record.Table{Database: c.db, Name: c.name, Envelope: s.shapes.env}
	return record.Record{
		Topic: s.set.topic(c), Partition: record.AnyPartition, TimestampMS: src.TimeMS,
		Value: &record.ChangeEvent{Table: t, Op: record.OpTruncate, Source: src},
	}
}

// noteInsert reports a collection that has the name of a dropped one.
func (s *stream) noteInsert(c collection) {
	if name := c.String(); s.copies.Dropped[name] {
		s.copies.Stale[name] = "was dropped or renamed, and created again"
		if s.copies.Truncated[name] {
			s.copies.Stale[name] = connectors.CauseCreatedAgain
		}
		s.copies.forgetDrop(name)
		if s.set.events && s.set.snapshotMode != "no_data" {
			s.request(name)
		}
		s.copiesChanged()
	}
}

// request has a collection read for all sinks.
func (s *stream) request(name string) { s.requestFor(name, connectors.ReloadRequest{}) }

// requestFor has a collection read for some sinks, and for those of an unfinished request.
func (s *stream) requestFor(name string, r connectors.ReloadRequest) {
	s.addTerms(name, r)
	sinks := r.For
	if s.copies.Requested[name] > 0 {
		sinks = cdc.JoinSinks(sinks, s.copies.For[name])
	}
	if s.copies.For[name] = sinks; sinks == "" || !s.told.known[name] { // an unknown one needs its first load
		delete(s.copies.For, name)
	}
	s.copies.Requested[name]++
	wake(s.requests)
}

// serveRequests turns the config's new reload requests into reloads, before the stream starts.
func (s *stream) serveRequests(ctx context.Context) error {
	open, last := s.set.reloads.After(s.copies.Served)
	if s.copies.Served = last; len(open) == 0 || s.set.snapshotMode == "no_data" {
		return nil
	}
	list, _, err := s.set.collections(ctx, s.client)
	planned := map[collection]bool{}
	for _, c := range s.snap.collections {
		planned[c] = !s.snap.progress[c.String()].Done
	}
	for _, c := range list {
		for _, r := range open.For(c.String()) {
			if planned[c] {
				delete(s.snap.progress, c.String()) // its first load begins again
				s.addTerms(c.String(), r)
			} else {
				s.requestFor(c.String(), r)
			}
		}
	}
	return err
}

// requested reads the requested collections until ctx ends. After a restart, a read begins at the first document.
func (n *snapshot) requested(ctx context.Context) error {
	s := n.s
	for {
		var name string
		var number int
		if err := s.emit(ctx, func() []record.Record {
			if len(s.copies.Requested) > 0 {
				name = slices.Min(slices.Collect(maps.Keys(s.copies.Requested)))
				number = s.copies.Requested[name]
				delete(s.snap.progress, name)
			}
			if !s.set.events || !s.set.filter.collection(split(name)) || s.copies.Dropped[name] {
				return nil
			}
			return s.beginReload(nil, split(name), s.copies.For[name])
		}); err != nil {
			return err
		}
		if name == "" {
			select {
			case <-s.requests:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if c := split(name); s.set.filter.collection(c) {
			if err := n.run(ctx, []collection{c}); err != nil {
				return err
			}
		}
		if err := s.changeCopies(ctx, func() {
			if s.copies.Requested[name] == number {
				delete(s.copies.Requested, name)
				delete(s.copies.For, name)
				delete(s.copies.Terms, name)
			}
		}); err != nil {
			return err
		}
	}
}

// changeCopies runs change on the stream's goroutine, and stores the result with an offset.
func (s *stream) changeCopies(ctx context.Context, change func()) (err error) {
	if derr := s.do(ctx, func() {
		change()
		if s.copiesChanged(); !s.within { // otherwise the next batch has it
			err = s.send(ctx, nil)
		}
	}); derr != nil {
		return derr
	}
	return err
}

// Signal implements connectors.Signaler. It takes the signals of a pipeline but for repair, and
// execute-snapshot for whole collections.
func (t *source) Signal(ctx context.Context, kind, data string) error {
	if t.Complete() || t.stream.set.snapshotMode == cdc.InitialOnly {
		return cdc.ErrComplete
	}
	switch kind {
	case contract.OrdersSignal:
		return t.stream.takeOrders(ctx, data)
	case contract.CloseGapSignal:
		return t.stream.closeGap(ctx, data)
	case connectors.SyncSignal:
		if !t.stream.set.events || !t.stream.set.stream {
			return cdc.ErrNoSync
		}
		return t.stream.syncs.Signal(data)
	}
	sig, err := cdc.ParseSignal(kind, data)
	if err != nil {
		return err
	}
	if kind != "execute-snapshot" {
		return fmt.Errorf("the mongodb source does not support the signal %s, only execute-snapshot", kind)
	}
	s := t.stream
	list, _, err := s.set.collections(ctx, t.client)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(c collection) bool { return !sig.Names(c.String()) })
	switch {
	case len(list) == 0:
		return fmt.Errorf("no captured collection matches %s", strings.Join(sig.Asked, ", "))
	case slices.ContainsFunc(list, func(c collection) bool { return sig.Where(c.String()) != "" }):
		return fmt.Errorf("the mongodb source reads only whole collections; send %s without a condition", kind)
	}
	return s.changeCopies(ctx, func() {
		for _, c := range list {
			s.serveOrder(c.String(), connectors.ReloadRequest{For: sig.For})
		}
	})
}
