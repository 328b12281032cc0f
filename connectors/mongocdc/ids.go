package mongocdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"uuid"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/record"
)

// A record's key has the text of _id, but not its type. The string "1" and the number 1 are twins: two documents with
// one key. A migration that changes the type inserts one twin and deletes the other, which would empty the shared row.

// idTypes says which types of _id a collection has.
type idTypes struct{ text, other bool }

func (t idTypes) mixed() bool { return t.text && t.other }

// idTypesOf asks the index of _id.
func idTypesOf(ctx context.Context, coll *mongo.Collection) (idTypes, error) {
	k, err := kindsOf(ctx, coll)
	switch {
	case err != nil || k.empty:
		return idTypes{}, err
	case k.first == k.last || k.first >= stringRank || k.last <= stringRank:
		text := k.first == stringRank || k.last == stringRank
		return idTypes{text: text, other: !text || k.first != k.last}, nil
	}
	anyString := bson.D{{Key: "_id", Value: bson.D{{Key: "$gte", Value: ""}}}}
	err = coll.FindOne(ctx, anyString, options.FindOne().SetProjection(bson.D{{Key: "_id", Value: 1}})).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return idTypes{other: true}, nil
	}
	return idTypes{text: true, other: true}, explain(err)
}

// checkedIDsMax bounds the values of _id whose twins a check looks up.
const checkedIDsMax = 10_000

// idsMayCollide reports whether a collection has twins. It looks for those of all other values, or
// else of all strings. If both are too many, it assumes the worst.
func idsMayCollide(ctx context.Context, coll *mongo.Collection) (bool, error) {
	if types, err := idTypesOf(ctx, coll); err != nil || !types.mixed() {
		return false, err
	}
	anyString, onlyID := bson.D{{Key: "$gte", Value: ""}}, bson.D{{Key: "_id", Value: 1}}
	for _, kind := range []bson.D{{{Key: "$not", Value: anyString}}, anyString} {
		var docs []bson.Raw
		o := options.Find().SetProjection(onlyID).SetLimit(checkedIDsMax + 1)
		cursor, err := coll.Find(ctx, bson.D{{Key: "_id", Value: kind}}, o)
		if err == nil {
			err = cursor.All(ctx, &docs)
		}
		if err != nil {
			return false, explain(err)
		}
		if len(docs) > checkedIDsMax {
			continue
		}
		twins := bson.A{}
		for _, doc := range docs {
			for _, twin := range twinsOf(doc.Lookup("_id")) {
				twins = append(twins, twin)
			}
		}
		found, err := coll.CountDocuments(ctx, bson.D{{Key: "_id", Value: bson.D{{Key: "$in", Value: twins}}}})
		return found > 0, explain(err)
	}
	return true, nil
}

// twinsOf returns the values of other types whose text is that of id.
func twinsOf(id bson.RawValue) (twins []bson.RawValue) {
	add := func(v any) {
		if t, b, err := bson.MarshalValue(v); err == nil {
			twins = append(twins, bson.RawValue{Type: t, Value: b})
		}
	}
	text, isText := id.StringValueOK()
	if !isText {
		switch _, d, _ := (codec{}).datum(id, true); d.Kind { // after an error, d has no kind
		case record.KindInt:
			add(strconv.FormatInt(d.Int(), 10))
		case record.KindFloat64:
			add(strconv.FormatFloat(d.Float64(), 'f', -1, 64))
		case record.KindText:
			add(string(d.B))
		case record.KindBytes, record.KindNull:
			add(string(idAsText(d).B))
		default:
		}
		return twins
	}
	if v, err := bson.ObjectIDFromHex(text); err == nil && v.Hex() == text {
		add(v)
	}
	if v, err := uuid.Parse(text); err == nil && v.String() == text {
		add(bson.Binary{Subtype: bson.TypeBinaryUUID, Data: v[:]})
	}
	if v, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(v, 10) == text {
		add(v)
	}
	return twins
}

// twinFeed follows the delete of a document with an update of its twin. Only collections with mixed types of _id need
// lookups. Owned by one goroutine.
type twinFeed struct {
	feed
	client  *mongo.Client
	recheck chan<- struct{} // starts the checks
	seen    map[collection]*seenIDs
	held    *fed // its lookups have failed, and the next call repeats them
}

type seenIDs struct {
	idTypes
	asked bool // the types include those of documents from before the task's start
}

// seenMax bounds the collections that a twinFeed remembers (I8).
const seenMax = 100_000

func (f *twinFeed) next(ctx context.Context) (fed, error) {
	if f.held == nil {
		got, err := f.feed.next(ctx)
		if err != nil {
			return got, err
		}
		f.held = &got
	}
	got := *f.held
	wanted, err := f.wanted(ctx, got.changes)
	if err == nil && len(wanted) > 0 {
		got.changes, err = f.withTwins(ctx, got.changes, wanted)
	}
	if err == nil {
		f.held = nil
	}
	return got, err
}

// wanted returns the possible twins of deleted documents.
func (f *twinFeed) wanted(ctx context.Context, changes []change) (map[collection]bson.A, error) {
	wanted := map[collection]bson.A{}
	var seen *seenIDs
	for i := range changes {
		c := &changes[i]
		if i == 0 || c.coll != changes[i-1].coll {
			seen = f.seenIn(c.coll)
		}
		if c.id.Type == 0 { // DDL can bring other documents under any name
			clear(f.seen)
			wake(f.recheck)
			seen = f.seenIn(c.coll)
			continue
		}
		if text := c.id.Type == bson.TypeString; text && !seen.text || !text && !seen.other {
			seen.text, seen.other = seen.text || text, seen.other || !text
			wake(f.recheck)
		}
		if c.op != record.OpDelete {
			continue
		}
		if !seen.asked {
			now, err := idTypesOf(ctx, f.client.Database(c.coll.db).Collection(c.coll.name))
			if err != nil {
				return nil, fmt.Errorf("cannot read collection %s: %w", c.coll, err)
			}
			*seen = seenIDs{idTypes{seen.text || now.text, seen.other || now.other}, true}
		}
		if seen.mixed() {
			for _, twin := range twinsOf(c.id) {
				wanted[c.coll] = append(wanted[c.coll], twin)
			}
		}
	}
	return wanted, nil
}

func (f *twinFeed) seenIn(c collection) *seenIDs {
	if f.seen[c] == nil {
		if len(f.seen) >= seenMax {
			clear(f.seen)
		}
		f.seen[c] = &seenIDs{}
	}
	return f.seen[c]
}

// withTwins returns a copy of changes with the wanted documents that exist.
func (f *twinFeed) withTwins(ctx context.Context, changes []change, wanted map[collection]bson.A) ([]change, error) {
	found := map[collection]map[string]bson.Raw{}
	for coll, ids := range wanted {
		var err error
		if found[coll], _, err = documents(ctx, f.client, coll, ids); err != nil {
			return nil, err
		}
	}
	out := slices.Grow([]change(nil), len(changes))
	for _, c := range changes {
		if out = append(out, c); c.op != record.OpDelete || len(found[c.coll]) == 0 {
			continue
		}
		for _, twin := range twinsOf(c.id) {
			if doc := found[c.coll][keyBytes(twin)]; doc != nil {
				c.op, c.id, c.full, c.before = record.OpUpdate, doc.Lookup("_id"), doc, nil
				out = append(out, c)
			}
		}
	}
	return out, nil
}
