package mongocdc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// event is one of a change stream.
type event struct {
	ID      bson.Raw       `bson:"_id"`
	Type    string         `bson:"operationType"`
	Time    bson.Timestamp `bson:"clusterTime"`
	Wall    bson.DateTime  `bson:"wallTime"`
	Txn     *int64         `bson:"txnNumber"`
	Session bson.Raw       `bson:"lsid"`
	Key     bson.Raw       `bson:"documentKey"`
	Full    bson.RawValue  `bson:"fullDocument"`
	Before  bson.RawValue  `bson:"fullDocumentBeforeChange"`
	NS      struct {
		DB   string `bson:"db"`
		Coll string `bson:"coll"`
	} `bson:"ns"`
	To struct {
		DB   string `bson:"db"`
		Coll string `bson:"coll"`
	} `bson:"to"`
	Update *struct {
		Set       bson.Raw `bson:"updatedFields"`
		Removed   []string `bson:"removedFields"`
		Truncated []struct {
			Field string `bson:"field"`
			Size  int32  `bson:"newSize"`
		} `bson:"truncatedArrays"`
	} `bson:"updateDescription"`
}

// change makes one of an event; none is nil.
func (e *event) change(f filter) (*change, error) {
	c := &change{coll: collection{e.NS.DB, e.NS.Coll}, at: placeOf(e.Time), ms: int64(e.Wall)}
	if c.ms == 0 {
		c.ms = int64(e.Time.T) * 1000
	}
	switch e.Type {
	case "insert":
		c.op = record.OpCreate
	case "update", "replace":
		c.op = record.OpUpdate
	case "delete":
		c.op = record.OpDelete
	case "drop":
		c.op, c.ddlType, c.ddl = record.OpDDL, "ERASE", fmt.Sprintf(`{"drop":%q}`, c.coll.name)
	case "rename":
		c.to = collection{e.To.DB, e.To.Coll}
		c.op, c.ddlType, c.ddl = record.OpDDL, "RENAME", fmt.Sprintf(`{"renameCollection":%q,"to":%q}`, c.coll, collection{e.To.DB, e.To.Coll})
	case "dropDatabase":
		c.op, c.ddlType, c.ddl = record.OpDDL, "QUERY", `{"dropDatabase":1}`
	case "invalidate", "create", "createIndexes", "dropIndexes", "modify", "shardCollection", "refineCollectionShardKey", "reshardCollection":
		return nil, nil
	default:
		return nil, fmt.Errorf("unknown kind %q of change event", e.Type)
	}
	if c.op == record.OpDDL {
		if !f.collection(c.coll) && (c.coll.name != "" || !f.database(c.coll.db)) && !f.collection(c.to) {
			return nil, nil
		}
		return c, nil
	}
	if !f.reads(c.coll) {
		return nil, nil
	}
	c.session, c.writes, c.whole = e.Session, c.op != record.OpDelete, e.Update == nil
	if c.id = e.Key.Lookup("_id"); c.id.Type == 0 {
		return nil, fmt.Errorf("%s event of %s at %s: it has no documentKey._id", e.Type, c.coll, c.at)
	}
	if elements, err := e.Key.Elements(); err == nil {
		c.sharded = len(elements) > 1
	}
	c.full, _ = e.Full.DocumentOK()
	c.before, _ = e.Before.DocumentOK()
	if e.Update != nil {
		c.update = &update{set: e.Update.Set, removed: e.Update.Removed}
		for _, t := range e.Update.Truncated {
			if c.update.truncated == nil {
				c.update.truncated = map[string]int32{}
			}
			c.update.truncated[t.Field] = t.Size
		}
	}
	if c.op != record.OpDelete && c.full == nil && c.update == nil {
		return nil, fmt.Errorf("%s event of %s at %s: it has neither the document nor the changed fields", e.Type, c.coll, c.at)
	}
	return c, nil
}

// checkImages returns an error if a change lacks an image that the config requires. The server cannot check this: it
// would also end the stream for collections that the connector does not capture.
func (s *settings) checkImages(c *change) error {
	if s.filter.isContext(c.coll) && !s.filter.collection(c.coll) {
		return nil
	}
	if s.full == fullRequired && c.op == record.OpUpdate && c.full == nil ||
		s.before == fullRequired && (c.op == record.OpUpdate || c.op == record.OpDelete) && c.before == nil {
		return configdef.Errorf("the server has no stored image of a document of %s: run collMod with "+
			"changeStreamPreAndPostImages: {enabled: true}, or set %s and %s to whenAvailable", c.coll,
			configdef.Ref(keyFull), configdef.Ref(keyBefore))
	}
	return nil
}

// imageOption returns the server's option for a setting. See checkImages.
func imageOption(setting string) options.FullDocument {
	if setting == fullRequired {
		return fullAvailable
	}
	return options.FullDocument(setting)
}

// watch opens a change stream on the config's scope.
func (s *settings) watch(
	ctx context.Context, c *mongo.Client, pipeline mongo.Pipeline, o *options.ChangeStreamOptionsBuilder,
) (*mongo.ChangeStream, error) {
	switch scope := s.filter.scope; {
	case scope.name != "":
		return c.Database(scope.db).Collection(scope.name).Watch(ctx, pipeline, o)
	case scope.db != "":
		return c.Database(scope.db).Watch(ctx, pipeline, o)
	}
	return c.Watch(ctx, pipeline, o)
}

// streamFeed reads a change stream. Owned by one goroutine.
type streamFeed struct {
	set    *settings
	client *mongo.Client
	at     mark
	// after: the token is that of an invalidate event, and only startAfter goes on there.
	after  bool
	split  bool // the pipeline ends with splitStage
	cursor *mongo.ChangeStream
	// cursorID changes if the driver opens the stream again by itself, without checkHistory.
	cursorID int64
}

func (f *streamFeed) open(ctx context.Context) error {
	f.close(ctx)
	if err := f.checkHistory(ctx); err != nil {
		return err
	}
	o := options.ChangeStream().SetMaxAwaitTime(f.set.await).SetBatchSize(1000)
	if f.set.full != fullDefault {
		o.SetFullDocument(imageOption(f.set.full))
	}
	if f.set.before != beforeOff {
		o.SetFullDocumentBeforeChange(imageOption(f.set.before))
	}
	switch {
	case f.at.token != nil && f.split && !f.after:
		// The server finds the event of a token only if it splits that event as before, but a looked-up document may
		// have changed. So the cursor begins at the token's time, and next drops the events up to the token.
		at, err := tokenTime(f.at.token)
		if err != nil {
			return err
		}
		ts := at.timestamp()
		o.SetStartAtOperationTime(&ts)
	case f.at.token != nil && (f.after || f.set.filter.scope.db != ""): // a stored token can be of an invalidate event
		o.SetStartAfter(f.at.token)
	case f.at.token != nil:
		o.SetResumeAfter(f.at.token)
	default:
		ts := (f.at.ts + 1).timestamp() // the server includes the operation of this time
		o.SetStartAtOperationTime(&ts)
	}
	pipeline := f.set.pipeline(f.at.token)
	if f.split {
		pipeline = append(pipeline, splitStage)
	}
	cur, err := f.set.watch(ctx, f.client, pipeline, o)
	if f.beginSplitting(err) {
		return f.open(ctx)
	}
	if err != nil {
		return explain(err)
	}
	f.cursor, f.cursorID = cur, cur.ID()
	return nil
}

// beginSplitting reports whether err is the first one about an event that is too large. The next cursor then splits.
func (f *streamFeed) beginSplitting(err error) bool {
	if f.split || !hasCode(err, codeTooLarge) {
		return false
	}
	f.split = true
	return true
}

// plain is a regular expression that matches its own text only.
var plain = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

// plainCollection matches regular expressions that match one collection only, and finds its database and its name.
var plainCollection = regexp.MustCompile(`^([A-Za-z0-9_-]+)(?:\.|\\\.|\[\.\])([A-Za-z0-9_-]+)$`)

// pipeline makes the server leave out other collections or databases, if the config has plain names.
// The event of the token to go on from must pass: the server looks for it behind the condition, and
// the config may have been another one when it came.
func (s *settings) pipeline(after bson.Raw) mongo.Pipeline {
	if s.filter.scope.db != "" { // its invalidate events must pass
		return mongo.Pipeline{}
	}
	either := bson.A{bson.D{{Key: "operationType", Value: bson.D{{Key: "$in", Value: bson.A{"drop", "rename", "dropDatabase", "invalidate"}}}}}}
	for _, name := range s.included {
		m := plainCollection.FindStringSubmatch(name)
		if m == nil {
			either = nil
			break
		}
		either = append(either, bson.D{{Key: "ns.db", Value: m[1]}, {Key: "ns.coll", Value: m[2]}})
	}
	if len(either) < 2 {
		either = nil
		for _, name := range s.databases {
			if !plain.MatchString(name) {
				return mongo.Pipeline{}
			}
			either = append(either, bson.D{{Key: "ns.db", Value: name}})
		}
	}
	if len(either) == 0 {
		return mongo.Pipeline{}
	}
	if t := s.filter.Context; t.Name != "" {
		either = append(either, bson.D{{Key: "ns.db", Value: t.Space}, {Key: "ns.coll", Value: t.Name}})
	}
	if after != nil {
		either = append(either, bson.D{{Key: "_id", Value: after}})
	}
	if len(either) == 1 {
		return mongo.Pipeline{{{Key: "$match", Value: either[0]}}}
	}
	return mongo.Pipeline{{{Key: "$match", Value: bson.D{{Key: "$or", Value: either}}}}}
}

// next returns what there is, after some time also nothing.
func (f *streamFeed) next(ctx context.Context) (fed, error) {
	if f.cursor == nil {
		if err := f.open(ctx); err != nil {
			return fed{}, err
		}
	}
	from, after := f.at, f.after
	out := fed{mark: from, reached: from.ts}
	rewind := func(err error) (fed, error) { // the next call reads the same events again
		f.close(ctx)
		f.at, f.after = from, after
		return fed{mark: from}, err
	}
	began := time.Now()
	bytes := 0
	for len(out.changes) < f.set.batch && bytes < feedBytes {
		if bytes > 0 && f.cursor.RemainingBatchLength() == 0 {
			break // what there is, rather than wait
		}
		found := f.cursor.TryNext(ctx)
		if id := f.cursor.ID(); id != 0 && id != f.cursorID {
			return rewind(nil)
		}
		if !found {
			if err := f.cursor.Err(); err != nil {
				f.close(ctx)
				again := f.beginSplitting(err) || f.split && hasCode(err, codeTokenGone) // the driver resumed by token
				if !again && bytes == 0 {
					return out, explain(err)
				}
				break // what there is; it shows again
			}
			if f.cursor.ID() == 0 { // after an invalidate event
				f.close(ctx)
			} else if time.Since(began) < 5*time.Millisecond {
				pause(ctx, min(f.set.await, 20*time.Millisecond)) // a server that does not wait
			}
			if f.cursor != nil && bytes == 0 {
				// Nothing came, but the place moves on with the log, so that a quiet stream does not age out.
				if token := f.cursor.ResumeToken(); token != nil && (!f.split || f.laterTime(token)) {
					f.at.token = slices.Clone(token)
				}
				if at, err := tokenTime(f.at.token); err == nil {
					f.at.ts = max(f.at.ts, at)
				}
			}
			break
		}
		raw, err := wholeEvent(ctx, f.cursor)
		if err != nil {
			return rewind(err)
		}
		bytes += len(raw)
		var e event
		if err := bson.Unmarshal(raw, &e); err != nil {
			return out, fmt.Errorf("change event: %w", err)
		}
		f.after = e.Type == "invalidate"
		if f.split && f.at.token != nil && tokenText(e.ID) <= tokenText(f.at.token) {
			continue
		}
		c, err := e.change(f.set.filter)
		if err == nil && c != nil {
			err = f.set.checkImages(c)
		}
		if err != nil {
			return rewind(err)
		}
		if c != nil && e.Txn != nil {
			c.previous = new(f.at)
		}
		f.at = mark{token: e.ID, ts: max(f.at.ts, placeOf(e.Time)), lastChange: f.at.lastChange}
		if c != nil {
			f.at.lastChange = c.at
			c.size, c.row = len(raw), int32(len(out.changes))
			out.changes = append(out.changes, *c)
		}
	}
	if err := settle(ctx, f.client, out.changes, f.set.full == fullLookup); err != nil {
		return rewind(err)
	}
	out.mark, out.reached = f.at, f.at.ts
	if bytes > 0 && out.reached > 0 {
		out.reached-- // more events of the same time may follow
	}
	return out, nil
}

// settle looks documents up whose shard key may have changed. The server then deletes them on one shard and inserts them on another, at times of their own: the insert may come
// first, and the delete is none. An update that changes the key within a shard comes without the document, also where whole ones are wanted.
func settle(ctx context.Context, client *mongo.Client, changes []change, whole bool) error {
	moved := func(c *change) bool {
		return c.sharded && (c.op == record.OpDelete || whole && c.op == record.OpUpdate && c.full == nil)
	}
	wanted := map[collection]bson.A{}
	for i := range changes {
		if c := &changes[i]; moved(c) {
			wanted[c.coll] = append(wanted[c.coll], c.id)
		}
	}
	for coll, ids := range wanted {
		docs, _, err := documents(ctx, client, coll, ids)
		if err != nil {
			return err
		}
		for i := range changes {
			if c := &changes[i]; c.coll == coll && moved(c) {
				if doc := docs[keyBytes(c.id)]; doc != nil {
					c.op, c.full, c.update = record.OpUpdate, doc, nil
				}
			}
		}
	}
	return nil
}

func (f *streamFeed) close(ctx context.Context) {
	if f.cursor != nil {
		closeCursor(ctx, f.cursor)
		f.cursor = nil
	}
}

// tokenTime reads the time that a resume token begins with: 0x82, which is the type of a timestamp in the server's key format, and eight bytes.
func tokenTime(token bson.Raw) (place, error) {
	text, ok := token.Lookup("_data").StringValueOK()
	if !ok || len(text) < 18 {
		return 0, errors.New("the resume token has no time")
	}
	b, err := hex.DecodeString(text[:18])
	if err != nil || b[0] != 0x82 {
		return 0, errors.New("the resume token has no time")
	}
	var p place
	for _, x := range b[1:] {
		p = p<<8 | place(x)
	}
	return p, nil
}
