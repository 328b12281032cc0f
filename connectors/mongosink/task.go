package mongosink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

type task struct {
	tc       connectors.TaskContext
	v        configdef.Values
	strategy string
	values   converter
	client   *mongo.Client
	fence    *fence
	pending  map[target]*pending
	order    []target
	events   tables.Reader
	whole    tables.Whole
	names    tables.Namer
	// own says of a collection whether its documents have an _id apart from the rows' key.
	own map[target]bool
	// bypass means that writes skip the validators.
	bypass bool
	// writesApart means that the server has refused a request for several collections.
	writesApart bool
	// isSharded means that the server is a mongos. Only a sink that may spread asks.
	isSharded bool
}

var _ connectors.SinkTask = (*task)(nil)

// target is a collection that is written to.
type target struct{ db, coll string }

// pending are the writes of one collection since the last flush, in order.
type pending struct {
	writes []write
	// of are the places in writes of a document's writes.
	of map[string][]int
}

// write is one of a bulk write. One that is void was replaced by a later one.
type write struct {
	model mongo.WriteModel
	index int // of its record in the batch
	void  bool
}

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	t.tc, t.v, t.strategy = tc, v, strategies[v.String(keyStrategy)]
	t.values = converter{plain: v.String(keyTypes) == "plain", idDocument: v.String(keyID) == "document"}
	t.pending, t.own = map[target]*pending{}, map[target]bool{}
	t.events = tables.NewReader("mongodb-sink", tc.Config, t.v.Bool(keyDeletes))
	t.names = tables.Namer{Format: v.String(keyCollection), Routes: tables.RoutesOf(v)}
	var err error
	if t.client, err = connect(ctx, v); err != nil {
		return err
	}
	if t.fence, err = newFence(t.client, tc, sessionOf(tc)); err != nil {
		return err
	}
	if tc.Connector == "" { // a plan or a comparison only reads
		return nil
	}
	if err := t.claimOwnSession(ctx); err != nil {
		return err
	}
	return t.takeOverSources(ctx)
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	for i := range records {
		if err := t.take(ctx, &records[i], i); err != nil {
			t.reset()
			if connectors.IsRetriable(err) {
				return err
			}
			return &connectors.RecordError{Index: i, Err: err}
		}
	}
	return nil
}

// reset forgets what was put and not flushed: it comes again.
func (t *task) reset() {
	clear(t.pending)
	t.order = t.order[:0]
}

func (t *task) take(ctx context.Context, r *record.Record, index int) error {
	c, err := t.events.Read(r)
	if c == nil || err != nil {
		return err
	}
	if c.Op == record.OpTruncate {
		return fmt.Errorf("table %s.%s was truncated at the source, but the mongodb-sink does not truncate: empty the collection yourself and skip the record", c.Table.Database, c.Table.Name)
	}
	c = t.whole.Event(c)
	key := c.Table.Key
	if len(key) == 0 && c.Op == record.OpDelete {
		key = c.Table.MessageKey
	}
	if len(key) == 0 && c.Op != record.OpDelete {
		if at := slices.IndexFunc(c.Table.Columns, func(c record.Column) bool { return c.Name == "_id" }); at >= 0 {
			key = []int{at} // a document of its own kind, on a topic without keys
		}
	}
	if len(key) == 0 {
		return fmt.Errorf("table %s.%s has no primary key, which the mongodb-sink needs for _id", c.Table.Database, c.Table.Name)
	}
	database := tables.Expand(t.v.String(keyDatabase),
		"${table}", c.Table.Name, "${database}", c.Table.Database, "${topic}", r.Topic)
	tgt := target{database, t.names.Name(c.Table, r.Topic)}
	p := t.pendingOf(tgt)
	own := t.ownID(c.Table, key)
	if c.Op == record.OpDelete {
		if c.Before == nil {
			return errors.New("the delete has no key")
		}
		return t.remove(ctx, tgt, c.Table, key, own, c.Before, index)
	}
	id, err := t.id(c.Table, key, own, c.After)
	if err != nil {
		return err
	}
	if hasOwn(own, c.After) {
		t.own[tgt] = true
		if err := t.makeWay(p, c.Table, key, c.After, index); err != nil {
			return err
		}
	}
	if c.Op == record.OpUpdate && c.Before != nil {
		// A changed key that came as one update: the old document goes.
		old, err := t.id(c.Table, key, own, c.Before)
		if err != nil {
			return err
		}
		if id.text != old.text && hasOwn(own, c.After) == hasOwn(own, c.Before) {
			if err := t.remove(ctx, tgt, c.Table, key, own, c.Before, index); err != nil {
				return err
			}
		}
	}
	doc, err := t.values.document(c.Table, c.After)
	if err != nil {
		return err
	}
	return t.put(p, r, c, id, doc, index)
}

func (t *task) pendingOf(tgt target) *pending {
	p := t.pending[tgt]
	if p == nil {
		p = &pending{of: map[string][]int{}}
		t.pending[tgt] = p
		t.order = append(t.order, tgt)
	}
	return p
}

// remove adds the delete of a document.
func (t *task) remove(
	ctx context.Context, tgt target, table *record.Table, key []int, own int, row record.Row, index int,
) error {
	p := t.pending[tgt]
	id, err := t.id(table, key, own, row)
	if err != nil || !t.v.Bool(keyDeletes) {
		return err
	}
	if t.v.String(keyID) == idAuto && len(table.Key) == 0 && table.Columns[key[0]].Name != "_id" { // a tombstone
		apart, err := t.apart(ctx, tgt, table, key)
		if err != nil {
			return err
		}
		if apart {
			filter, err := t.byKey(table, key, row)
			p.add("key "+id.text, mongo.NewDeleteOneModel().SetFilter(filter), index, false)
			return err
		}
	}
	p.add(id.text, mongo.NewDeleteOneModel().SetFilter(id.filter()), index, true)
	return nil
}

// put adds the write of a document.
func (t *task) put(p *pending, r *record.Record, c *record.ChangeEvent, id docID, doc bson.D, index int) error {
	for _, h := range r.Headers {
		if h.Key == updateHeader {
			changes, err := partial(doc, h.Value)
			if err != nil || len(changes) == 0 {
				return err
			}
			p.add(id.text, mongo.NewUpdateOneModel().SetFilter(id.filter()).SetUpdate(changes), index, false)
			return nil
		}
	}
	if t.strategy != writeUpdate {
		for i := range c.After {
			if c.After[i].Kind == record.KindAbsent {
				return configdef.Errorf("the row lacks column %q; the mongodb-sink needs whole rows, or %s=update",
					c.Table.Columns[i].Name, configdef.Ref(keyStrategy))
			}
		}
	}
	switch t.strategy {
	case writeUpdate:
		if len(doc) == 0 { // $set wants a field
			p.add(id.text, mongo.NewUpdateOneModel().SetFilter(id.filter()).SetUpdate(bson.D{{Key: "$setOnInsert", Value: id.filter()}}).SetUpsert(true), index, false)
			break
		}
		p.add(id.text, mongo.NewUpdateOneModel().SetFilter(id.filter()).SetUpdate(bson.D{{Key: "$set", Value: doc}}).SetUpsert(true), index, false)
	case writeInsert:
		p.add(id.text, mongo.NewUpdateOneModel().SetFilter(id.filter()).SetUpdate(bson.D{{Key: "$setOnInsert", Value: append(id.filter(), doc...)}}).SetUpsert(true), index, false)
	default:
		p.add(id.text, mongo.NewReplaceOneModel().SetFilter(id.filter()).SetReplacement(append(id.filter(), doc...)).SetUpsert(true), index, true)
	}
	return nil
}

// add appends a write. whole says that it makes earlier ones of the document void.
func (p *pending) add(id string, m mongo.WriteModel, index int, whole bool) {
	if whole {
		for _, at := range p.of[id] {
			p.writes[at].void = true
		}
		p.of[id] = p.of[id][:0]
	}
	p.of[id] = append(p.of[id], len(p.writes))
	p.writes = append(p.writes, write{m, index, false})
}

// updateHeader is the header that the mongodb source gives to events that have the changed fields only.
const updateHeader = "mongodb.update"

// partial makes the update of an event that has the changed fields only.
func partial(doc bson.D, header []byte) (bson.D, error) {
	var note struct {
		Removed   []string         `json:"removed"`
		Truncated map[string]int32 `json:"truncated"`
	}
	if err := json.Unmarshal(header, &note); err != nil {
		return nil, fmt.Errorf("header %s: %w", updateHeader, err)
	}
	gone := map[string]bool{}
	var set, unset, cut, out bson.D
	for _, name := range note.Removed {
		gone[name] = true
		unset = append(unset, bson.E{Key: name, Value: ""})
	}
	for _, f := range doc {
		if !gone[f.Key] {
			set = append(set, f)
		}
	}
	for name, size := range note.Truncated {
		for _, f := range set {
			if strings.HasPrefix(f.Key, name+".") {
				return nil, fmt.Errorf("a change shortened the array %q and changed its elements, but a single update cannot do both: make the source send whole documents", name)
			}
		}
		cut = append(cut, bson.E{Key: name, Value: bson.D{{Key: "$each", Value: bson.A{}}, {Key: "$slice", Value: size}}})
	}
	for _, part := range (bson.D{{Key: "$set", Value: set}, {Key: "$unset", Value: unset}, {Key: "$push", Value: cut}}) {
		if len(part.Value.(bson.D)) > 0 {
			out = append(out, part)
		}
	}
	return out, nil
}

// Flush implements connectors.SinkTask.
func (t *task) Flush(ctx context.Context) error { return t.flush(ctx, t.order, t.writeInOrder) }

// writeInOrder writes the last change of each document, or else all changes.
func (t *task) writeInOrder(ctx context.Context, tgt target, writes []write) (guilty []error, err error) {
	guilty, err = t.write(ctx, tgt, writes, false)
	isVoid := func(w write) bool { return w.void }
	if err == nil && slices.ContainsFunc(guilty, isDuplicate) && slices.ContainsFunc(writes, isVoid) {
		// Documents may have changed places in a unique index by way of the omitted changes.
		return t.write(ctx, tgt, writes, true)
	}
	return guilty, err
}

// flush tries to write the direct collections together. Other and failed collections go to writeTo.
func (t *task) flush(
	ctx context.Context, direct []target, writeTo func(context.Context, target, []write) ([]error, error),
) error {
	defer t.reset() // what fails is put again
	written, err := t.writeTogether(ctx, direct)
	if err != nil {
		return fmt.Errorf("cannot write to %d collections: %w", len(direct), err)
	}
	var guilty []error
	for _, tgt := range t.order {
		if written[tgt] {
			continue
		}
		found, err := writeTo(ctx, tgt, t.pending[tgt].writes)
		if err != nil {
			return fmt.Errorf("cannot write to %s.%s: %w", tgt.db, tgt.coll, err)
		}
		guilty = append(guilty, found...)
	}
	t.fence.owns = t.fence.owns || len(t.order) > 0
	return errors.Join(guilty...)
}

// isDuplicate reports a refusal by a unique index.
func isDuplicate(err error) bool {
	we, ok := errors.AsType[mongo.BulkWriteError](err)
	return ok && we.Code == codeDuplicateKey
}

// write writes to one collection; all: also what is void.
func (t *task) write(ctx context.Context, tgt target, writes []write, all bool) (guilty []error, err error) {
	var models []mongo.WriteModel
	var index []int
	for _, w := range writes {
		if all || !w.void {
			models, index = append(models, w.model), append(index, w.index)
		}
	}
	size := int(t.v.Int(keyBatch))
	for at := 0; at < len(models); at += size {
		end := min(at+size, len(models))
		found, err := t.bulk(ctx, tgt, models[at:end], index[at:end])
		if err != nil {
			return nil, err
		}
		guilty = append(guilty, found...)
	}
	return guilty, nil
}

// bulk writes in order, and returns blame for what the server refuses. What it says to have refused is written again alone: that tells a place in
// the bulk that some servers give wrongly, and a document that another task inserted at the same moment, from a real refusal.
func (t *task) bulk(ctx context.Context, tgt target, models []mongo.WriteModel, index []int) (guilty []error, err error) {
	coll := t.client.Database(tgt.db).Collection(tgt.coll)
	write := func(models []mongo.WriteModel) (at int, refusal, err error) {
		refusals, err := t.send(ctx, coll, models, true)
		if len(refusals) == 0 {
			return 0, nil, err
		}
		return refusals[0].Index, refusals[0], nil
	}
	for len(models) > 0 {
		at, refusal, err := write(models)
		if err != nil || refusal == nil {
			return guilty, err
		}
		if _, refusal, err = write(models[at : at+1]); err != nil {
			return nil, err
		}
		if refusal != nil {
			guilty = append(guilty, &connectors.RecordError{
				Index: index[at],
				Err:   fmt.Errorf("cannot write to %s.%s: %w", tgt.db, tgt.coll, refusal),
			})
		}
		models, index = models[at+1:], index[at+1:]
	}
	return guilty, nil
}

// send runs one fenced bulk write, and returns the server's refusals of single documents.
func (t *task) send(
	ctx context.Context, coll *mongo.Collection, models []mongo.WriteModel, ordered bool,
) ([]mongo.BulkWriteError, error) {
	if len(models) == 0 {
		return nil, nil
	}
	defer t.moved()
	err := t.fence.write(ctx, func(ctx context.Context) error {
		_, err := coll.BulkWrite(ctx, models, options.BulkWrite().SetOrdered(ordered).SetBypassDocumentValidation(t.bypass))
		return err
	})
	failure, _ := errors.AsType[mongo.BulkWriteException](err)
	if len(failure.WriteErrors) == 0 || failure.WriteConcernError != nil {
		return nil, explain(err)
	}
	for _, refusal := range failure.WriteErrors {
		switch {
		case slices.Contains(mongoclient.TransientCodes, refusal.Code):
			return nil, connectors.Retriable(err)
		case refusal.Code == 13 || refusal.Index < 0 || refusal.Index >= len(models):
			return nil, explain(err)
		}
	}
	return failure.WriteErrors, nil
}

func (t *task) moved() {
	if t.tc.Moved != nil {
		t.tc.Moved()
	}
}

// keepAlive tells the worker that a long command, such as an index build, does not hang. The returned
// function ends its goroutine.
func (t *task) keepAlive() (stop func()) {
	done := make(chan struct{})
	var group sync.WaitGroup
	group.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
				t.moved()
			}
		}
	})
	return func() {
		close(done)
		group.Wait()
	}
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.fence != nil {
		t.fence.session.EndSession(context.Background())
	}
	if t.client != nil {
		mongoclient.Close(context.Background(), t.client)
		t.client = nil
	}
	return nil
}
