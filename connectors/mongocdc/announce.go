package mongocdc

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/network/idle"
)

// With table events, all collections have the same two columns, and their names identify them.

// announced is what this task has told the sinks. The stream's goroutine owns it.
type announced struct {
	// reloads has the ID of the reload in progress, or "", for each described collection.
	reloads map[collection]string
	// sinks has the For of the reloads in progress that not all sinks need.
	sinks map[collection]string
	// commands counts the drops and renames.
	commands int
	// known has the names of the collections that any task has described, and not dropped. A value is false until
	// the collection's first load has ended. unsaved means that its note is outdated.
	known   map[string]bool
	unsaved bool
	// names has the names that need no connectors.TableEvent.Appeared. A value is true for those of
	// the first list, which outlast a drop. Its note is stored with that of known.
	names map[string]bool
	// identities is nil outside a pipeline. Its note is stored with that of known.
	identities map[string]identity
	// designs has the last read design of each collection. undesigned asks for that of a new one.
	designs    map[collection]string
	undesigned chan struct{}
}

// knownNote is the partition of the note with announced.known. Unlike the offset, it outlasts a lost oplog.
var knownNote = map[string]any{"note": "mongodb.collections"}

func loadAnnounced(ctx context.Context, tc connectors.SourceContext, s *settings) (a announced, err error) {
	a = announced{reloads: map[collection]string{}, sinks: map[collection]string{}, known: map[string]bool{}}
	a.designs, a.undesigned = map[collection]string{}, make(chan struct{}, 1)
	if s.events {
		_, err = cdc.ReadNote(ctx, tc, knownNote, &a.known)
	}
	if err == nil && s.events {
		_, err = cdc.ReadNote(ctx, tc, namesNote, &a.names)
	}
	if err == nil && s.events && cdc.InPipeline(tc) {
		_, err = cdc.ReadNote(ctx, tc, identitiesNote, &a.identities)
		a.identities = orEmpty(a.identities)
	}
	return a, err
}

// notes returns the note of the known collections if they have changed since the last call.
func (a *announced) notes() ([]connectors.Offset, error) {
	if !a.unsaved {
		return nil, nil
	}
	a.unsaved = false
	note, err := cdc.EncodeNote(a.known)
	notes := []connectors.Offset{{Partition: knownNote, Position: note}}
	if err == nil && a.names != nil {
		note, err = cdc.EncodeNote(a.names)
		notes = append(notes, connectors.Offset{Partition: namesNote, Position: note})
	}
	if err != nil || a.identities == nil {
		return notes, err
	}
	note, err = cdc.EncodeNote(a.identities)
	return append(notes, connectors.Offset{Partition: identitiesNote, Position: note}), err
}

// idAsText returns the text of an _id. A table needs one type for it, also while the collection is empty.
func idAsText(d record.Datum) record.Datum {
	switch d.Kind {
	case record.KindInt:
		return record.Text(strconv.AppendInt(nil, d.Int(), 10))
	case record.KindFloat64:
		return record.Text(strconv.AppendFloat(nil, d.Float64(), 'g', -1, 64))
	case record.KindBytes:
		return record.Text(hex.AppendEncode(nil, d.B))
	case record.KindNull:
		return record.Text([]byte("null"))
	default:
		return d
	}
}

func (h *shapes) describe(c collection) (*record.Table, *connectors.TableDefinition) {
	t := h.table(c, []field{{name: "_id", typ: typeKeyText}, {name: "doc", typ: typeJSON}})
	d := &connectors.TableDefinition{ID: c.String(), Columns: []connectors.ColumnDefinition{
		{ID: 1, Name: "_id"}, {ID: 2, Name: "doc"},
	}}
	d = h.set.extension.Definition(t, d)
	cdc.Restrict(d, t)
	return t, d
}

func (s *stream) event(c collection, kind connectors.TableEventKind) record.Record {
	e := connectors.TableEvent{Kind: kind, Reload: s.told.reloads[c], For: s.told.sinks[c]}
	e.Table, e.Definition = s.shapes.describe(c)
	e.Appeared = s.told.noteName(c.String(), kind)
	e.Definition.Design = s.told.designs[c]
	if s.set.designs && e.Definition.Design == "" {
		wake(s.told.undesigned)
	}
	if kind == connectors.TableReloadEnded && e.For == "" {
		e.Cause = s.copies.Stale[c.String()]
	}
	if kind == connectors.TableDropped && s.told.identities[c.String()].Missing { // only a user drops it
		e.Confirmed = "*"
	}
	s.termsOf(c.String()).Apply(&e)
	return cdc.EventRecord(s.set.topic(c), e)
}

// describe appends the first event of a collection.
func (s *stream) describe(records []record.Record, c collection) []record.Record {
	if _, told := s.told.reloads[c]; told || !s.set.events {
		return records
	}
	s.noteInsert(c)
	_, known := s.told.known[c.String()]
	isNew := !known
	if isNew { // a source that starts with reload requests takes the place of an earlier one
		loaded := s.set.snapshotMode == "no_data" || s.snap.active && len(s.set.reloads) > 0
		s.told.known[c.String()], s.told.unsaved = loaded, true
	}
	if g := s.snap.progress[c.String()]; s.snap.active && !g.Done {
		if s.told.reloads[c] = g.Reload; !g.hasBegun() && slices.Contains(s.snap.collections, c) {
			return s.beginReload(records, c, "")
		}
	} else {
		s.told.reloads[c] = ""
	}
	if isNew && s.set.snapshotMode != "no_data" { // a target may keep the copy of an earlier collection with this name
		s.request(c.String())
		s.copiesChanged()
	}
	return append(records, s.event(c, connectors.TableDescribed))
}

func (s *stream) beginReload(records []record.Record, c collection, sinks string) []record.Record {
	s.told.reloads[c], s.told.sinks[c] = rand.Text(), sinks
	return append(records, s.event(c, connectors.TableReloadBegun))
}

func (s *stream) endReload(records []record.Record, c collection) []record.Record {
	if s.told.reloads[c] == "" {
		return records
	}
	records = append(records, s.event(c, connectors.TableReloadEnded))
	s.told.known[c.String()], s.told.unsaved = true, s.told.unsaved || !s.told.known[c.String()]
	forAll := s.told.sinks[c] == ""
	delete(s.told.sinks, c)
	if s.told.reloads[c] = ""; forAll && s.copies.Stale[c.String()] != "" && !s.snap.active {
		delete(s.copies.Stale, c.String())
		s.copiesChanged()
	}
	return records
}

// announceDDL appends the event of a dropped or renamed collection. noteDDL requests the documents under a new name.
func (s *stream) announceDDL(records []record.Record, c *change) []record.Record {
	s.told.commands++
	if !s.set.events || !s.set.filter.collection(c.coll) {
		return records
	}
	s.endRead(c.coll)
	records = s.drop(records, c.coll)
	if drop, ok := records[len(records)-1].Value.(*connectors.TableEvent); ok && s.set.stream && s.removesRows(c) {
		drop.Truncates, drop.Transaction = true, c.transaction()
	}
	if s.set.filter.collection(c.to) && !c.coll.isAggregationOutput() {
		records = s.describeRenamed(records, c.coll, c.to)
	}
	return records
}

func (s *stream) drop(records []record.Record, c collection) []record.Record {
	delete(s.told.reloads, c)
	delete(s.told.designs, c)
	delete(s.told.sinks, c)
	delete(s.told.known, c.String())
	s.told.unsaved = true
	return append(records, s.event(c, connectors.TableDropped))
}

// dropVanished drops the collections that have vanished in a lost part of the oplog. All existing collections must be
// described already.
func (s *stream) dropVanished(records []record.Record) []record.Record {
	for _, name := range slices.Sorted(maps.Keys(s.told.known)) {
		c := split(name)
		if _, exists := s.told.reloads[c]; !exists && s.set.filter.collection(c) {
			s.log.Warn("a collection was dropped or renamed in a part of the oplog that is lost", "collection", name)
			records = s.drop(records, c)
		}
	}
	return records
}

// emit hands on the records that f returns. It runs f on the stream's goroutine.
func (s *stream) emit(ctx context.Context, f func() []record.Record) (err error) {
	derr := s.do(ctx, func() {
		if records := f(); len(records) > 0 {
			err = s.send(ctx, records)
		}
	})
	return cmp.Or(derr, err)
}

// catchUp waits until the stream has passed the server's present time.
func (n *snapshot) catchUp(ctx context.Context) error {
	end, err := n.now(ctx)
	n.s.listener.hurry(end)
	for err == nil && place(n.s.reached.Load()) < end {
		err = backoff.Sleep(ctx, 10*time.Millisecond)
	}
	return err
}

// describeAll catches up, and describes the collections that have had no event yet.
func (n *snapshot) describeAll(ctx context.Context) error { return n.describe(ctx, n.set.designs) }

// describe is describeAll. The designs cost a command for each collection.
func (n *snapshot) describe(ctx context.Context, withDesigns bool) error {
	s := n.s
	for current := false; !current; {
		var commands int
		var known map[string]bool
		if err := s.do(ctx, func() { commands, known = s.told.commands, maps.Clone(s.told.known) }); err != nil {
			return err
		}
		list, _, err := n.set.collections(ctx, n.client)
		var present map[string]identity
		if err == nil && s.inPipeline {
			present, err = identify(ctx, n.client, list)
		}
		var designed designs
		if err == nil && withDesigns {
			designed, err = readDesigns(ctx, n.client, list)
		}
		if err != nil {
			return err
		}
		if err := n.catchUp(ctx); err != nil {
			return err
		}
		derr := s.do(ctx, func() {
			if current = commands == s.told.commands; !current {
				return
			}
			changed := s.inPipeline && s.compareIdentities(known, present)
			var records []record.Record
			if withDesigns {
				records = s.announceDesigns(records, list, designed)
			}
			for _, c := range list {
				records = s.describe(records, c)
			}
			if s.snap.active && !s.inPipeline {
				records = s.dropVanished(records)
			}
			if changed || len(records) > 0 {
				err = s.send(ctx, records)
			}
		})
		if err := cmp.Or(derr, err); err != nil {
			return err
		}
	}
	return nil
}

// announce describes new empty collections, and answers syncs, until ctx ends.
func (n *snapshot) announce(ctx context.Context) error {
	s := n.s
	var designed idle.Gate
	for listed := (time.Time{}); ; {
		token, began := s.syncs.Take(), time.Now()
		epoch := strconv.FormatUint(s.listener.epoch.Load(), 10)
		isWatched := s.listener.listening.Load() && s.listener.seesDesigns.Load()
		isDue := token != 0 || !isWatched || designed.Needs(began, epoch)
		if isDue || began.Sub(listed) >= checkEvery {
			if err := n.describe(ctx, isDue && n.set.designs); err != nil {
				return err
			}
			listed = began
		}
		if isDue {
			designed.Pass(began, epoch)
		}
		interval := checkEvery
		if n.set.designs {
			interval = min(checkEvery, max(designsEvery, 9*time.Since(began)))
		}
		for ; token != 0; pause(ctx, 20*time.Millisecond) {
			if err := s.do(ctx, func() {
				if !s.snap.active && len(s.copies.Requested) == 0 {
					if token != s.answered {
						s.answered, s.endedOrder = token, s.copies.Ordered
					}
					s.synced, token = max(s.synced, token), 0
				}
			}); err != nil {
				return err
			}
		}
		select {
		case <-s.syncs.Ready:
		case <-s.told.undesigned:
			designed = idle.Gate{}
		case <-time.After(interval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// emitSynced answers a sync between two transactions.
func (s *stream) emitSynced(ctx context.Context) error {
	if s.synced == 0 || s.within {
		return nil
	}
	e := connectors.TableEvent{Kind: connectors.StreamSynced, Token: s.synced, Order: s.endedOrder, Gap: s.copies.Gap}
	s.synced = 0
	return s.send(ctx, []record.Record{cdc.EventRecord(s.set.prefix, e)})
}

var _ connectors.Surveyor = (*source)(nil)

// Survey implements connectors.Surveyor.
func (*source) Survey(ctx context.Context, config map[string]string) (*connectors.Survey, error) {
	s, problems := parseSettings(config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	client, err := s.client.connect()
	if err != nil {
		return nil, err
	}
	defer mongoclient.Close(ctx, client)
	list, _, err := s.collections(ctx, client)
	if err != nil {
		return nil, err
	}
	designed, err := readDesigns(ctx, client, list)
	if err != nil {
		return nil, err
	}
	out, shapes := &connectors.Survey{}, newShapes(s)
	for _, c := range list {
		stats := struct{ Count, Size int64 }{-1, -1} // unknown without the privilege collStats
		_ = client.Database(c.db).RunCommand(ctx, bson.D{{Key: "collStats", Value: c.name}}).Decode(&stats)
		t := connectors.SurveyedTable{Topic: s.topic(c), Rows: stats.Count, Bytes: stats.Size}
		t.Table, t.Definition = shapes.describe(c)
		t.Definition.Design = designed.encoded[c]
		if t.OldRowsFix, err = s.oldRowsFix(ctx, client, c); err != nil {
			return nil, err
		}
		t.PartialOldRows = t.OldRowsFix != ""
		out.Tables = append(out.Tables, t)
	}
	out.Findings, err = s.check(ctx, client)
	if s.designs {
		out.Findings, out.Notes = append(out.Findings, designed.refusals...), designed.omissions
	}
	return out, err
}
