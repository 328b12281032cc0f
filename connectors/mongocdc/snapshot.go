package mongocdc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

// chunkBytes is how many bytes of documents a chunk has at the most (I8).
const chunkBytes = 8 << 20

// snapshot reads collections, on goroutines of its own.
type snapshot struct {
	set    *settings
	client *mongo.Client
	s      *stream
	// ahead bounds the chunks that are being read or wait to be emitted.
	ahead *semaphore.Weighted
	pace  cdc.Pace
}

// collections lists the captured collections, sorted by name. series are time series collections that match the
// filter but cannot be captured. Views have no documents of their own, and are in neither list.
func (s *settings) collections(ctx context.Context, c *mongo.Client) (out, series []collection, err error) {
	dbs := []string{s.filter.scope.db}
	if dbs[0] == "" {
		if dbs, err = c.ListDatabaseNames(ctx, bson.D{}); err != nil {
			return nil, nil, fmt.Errorf("cannot list databases: %w", explain(err))
		}
	}
	// With these options the user needs no privilege beyond find.
	names := options.ListCollections().SetNameOnly(true).SetAuthorizedCollections(true)
	for _, db := range dbs {
		if !s.filter.database(db) {
			continue
		}
		specs, err := c.Database(db).ListCollectionSpecifications(ctx, bson.D{}, names)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot list collections of %s: %w", db, explain(err))
		}
		for _, sp := range specs {
			switch id := (collection{db, sp.Name}); {
			case sp.Type == "view" || !s.filter.collection(id):
			case sp.Type == "timeseries":
				series = append(series, id)
			default:
				out = append(out, id)
			}
		}
	}
	slices.SortFunc(out, func(a, b collection) int { return strings.Compare(a.String(), b.String()) })
	return out, series, nil
}

// run reads all collections that are not done and returns when all of it was handed on.
func (n *snapshot) run(ctx context.Context, todo []collection) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(n.set.threads)
	for _, c := range todo {
		g.Go(func() error {
			if err := n.patiently(ctx, c); err != nil {
				return fmt.Errorf("cannot read collection %s: %w", c, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// patiently reads a collection, again and again while the errors are such as pass, and while there is progress.
func (n *snapshot) patiently(ctx context.Context, c collection) error {
	var before progress
	for attempt := 0; ; attempt++ {
		err := n.collection(ctx, c)
		if err == nil || ctx.Err() != nil {
			return err
		}
		var now progress
		if derr := n.s.do(ctx, func() { now = n.s.snap.progress[c.String()] }); derr != nil {
			return derr
		}
		if string(now.After) != string(before.After) || now.Records != before.Records {
			attempt, before = 0, now
		}
		if !connectors.IsRetriable(err) || attempt >= reconnects {
			return err
		}
		pause(ctx, backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second}.Delay(attempt))
	}
}

// span is a range of _id: behind lo, up to and with hi. No type: from the first, to the last.
type span struct {
	seq    int
	lo, hi bson.RawValue
	ticket connectors.LoadTicket
}

// collection reads the rest of a collection. A read that has begun by _id continues by _id.
func (n *snapshot) collection(ctx context.Context, c collection) error {
	coll := n.client.Database(c.db).Collection(c.name)
	for pass := 0; ; pass++ { // the offset counts only the passes that have emitted a chunk
		from, err := n.resume(ctx, c)
		if err != nil {
			return err
		}
		var rest recordRange
		if from.After == nil && !n.set.readsByKey && pass <= passesMax {
			if rest, err = n.chooseRecords(ctx, coll, from.Records); err != nil {
				return err
			}
		}
		if rest.Numbering == "" {
			return n.readByKey(ctx, coll, c, from.After)
		}
		if err := n.readRecords(ctx, coll, c, rest); !errors.Is(err, errRenumbered) {
			return err
		}
	}
}

// resume discards the chunks of an earlier attempt, and returns the progress of a collection.
func (n *snapshot) resume(ctx context.Context, c collection) (from progress, err error) {
	err = n.s.do(ctx, func() {
		snap := n.s.snap
		delete(snap.windows, c)
		snap.ready = slices.DeleteFunc(snap.ready, func(k *chunk) bool { return k.coll == c })
		snap.next[c], from = 0, snap.progress[c.String()]
	})
	return from, err
}

// readByKey walks along _id and hands spans to readers, which read side by side. The spans are emitted
// in order, so that one _id describes the progress. after may be nil.
func (n *snapshot) readByKey(ctx context.Context, coll *mongo.Collection, c collection, after json.RawMessage) error {
	var lo bson.RawValue
	if after != nil {
		var err error
		if lo, err = idOf(after); err != nil {
			return err
		}
	}
	kinds, err := kindsOf(ctx, coll)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	var size atomic.Int64 // of a document, about
	g.Go(func() error {
		for seq := 0; ; seq++ {
			ticket, limit, err := n.reserve(ctx, int(size.Load()))
			if err != nil {
				return err
			}
			release := func() {
				ticket.Release()
				n.ahead.Release(1)
			}
			sp := span{seq: seq, lo: lo, ticket: ticket}
			if sp.hi, err = kinds.bound(ctx, coll, lo, limit); err != nil {
				release()
				return err
			}
			g.Go(func() error {
				defer release()
				return n.span(ctx, coll, c, kinds, sp, limit, &size)
			})
			if sp.hi.Type == 0 {
				return nil
			}
			lo = sp.hi
		}
	})
	return g.Wait()
}

// reserve waits for a ticket and a slot, and returns the number of documents for the next span.
// docBytes is 0 until a document has been read.
func (n *snapshot) reserve(ctx context.Context, docBytes int) (connectors.LoadTicket, int, error) {
	limit := min(n.set.chunkDocs, 512)
	if docBytes > 0 {
		limit = max(1, min(n.set.chunkDocs, chunkBytes/2/docBytes))
	}
	ticket, limit, err := n.pace.ReserveRows(ctx, limit, cmp.Or(docBytes, cdc.ColdRowBytes))
	if err != nil {
		return nil, 0, err
	}
	if err := n.ahead.Acquire(ctx, 1); err != nil {
		ticket.Release()
		return nil, 0, err
	}
	return ticket, limit, nil
}

// bound is the _id of the last document of so many behind lo; none when there are fewer.
func (k kinds) bound(ctx context.Context, coll *mongo.Collection, lo bson.RawValue, limit int) (bson.RawValue, error) {
	o := options.Find().SetSort(bson.D{{Key: "_id", Value: 1}}).SetSkip(int64(limit - 1)).SetLimit(1).SetProjection(bson.D{{Key: "_id", Value: 1}})
	cur, err := coll.Find(ctx, k.between(lo, bson.RawValue{}), o)
	if err != nil {
		return bson.RawValue{}, explain(err)
	}
	defer closeCursor(ctx, cur)
	if cur.Next(ctx) {
		return slices.Clone(cur.Current).Lookup("_id"), nil
	}
	return bson.RawValue{}, explain(cur.Err())
}

// kinds are the ranks of the types of _id that a collection has, from the first to the last.
type kinds struct {
	first, last int
	empty       bool
}

// kindsOf looks at the first and the last document; one that joins later comes by the stream.
func kindsOf(ctx context.Context, coll *mongo.Collection) (k kinds, err error) {
	k = kinds{last: len(ranks) - 1}
	for to, order := range map[*int]int{&k.first: 1, &k.last: -1} {
		var doc bson.Raw
		o := options.FindOne().SetSort(bson.D{{Key: "_id", Value: order}}).SetProjection(bson.D{{Key: "_id", Value: 1}})
		err := coll.FindOne(ctx, bson.D{}, o).Decode(&doc)
		switch {
		case errors.Is(err, mongo.ErrNoDocuments):
			k.empty = true
		case err != nil:
			return k, explain(err)
		default:
			*to = rank(doc.Lookup("_id").Type)
		}
	}
	return k, nil
}

// between is the condition on _id. A comparison finds values of its own kind only, so that the kinds before or behind it are named.
func (k kinds) between(lo, hi bson.RawValue) bson.D {
	id := func(v any) bson.D { return bson.D{{Key: "_id", Value: v}} }
	if lo.Type == 0 && hi.Type == 0 {
		return bson.D{}
	}
	from, to := k.first-1, k.last+1
	if lo.Type != 0 {
		from = rank(lo.Type)
	}
	if hi.Type != 0 {
		to = rank(hi.Type)
	}
	if lo.Type != 0 && from == to {
		return id(append(above(lo), bson.E{Key: "$lte", Value: hi}))
	}
	var parts bson.A
	if lo.Type != 0 && lo.Type != bson.TypeMinKey { // everything is greater than MinKey, whatever its kind
		parts = append(parts, id(above(lo)))
	}
	if types := typeNumbers(from, to); len(types) > 0 {
		parts = append(parts, id(bson.D{{Key: "$type", Value: types}}))
	}
	if from < stringRank && stringRank < to {
		parts = append(parts, id(bson.D{{Key: "$gte", Value: ""}}))
	}
	switch {
	case hi.Type == bson.TypeMaxKey, hi.Type == 0 && len(parts) == 0: // everything is less than MaxKey
		parts = append(parts, id(bson.D{{Key: "$type", Value: int32(bson.TypeMaxKey)}}))
	case hi.IsNumber():
		parts = append(parts, id(math.NaN()), id(bson.D{{Key: "$lte", Value: hi}}))
	case hi.Type != 0:
		parts = append(parts, id(bson.D{{Key: "$lte", Value: hi}}))
	}
	if len(parts) == 1 {
		return parts[0].(bson.D)
	}
	return bson.D{{Key: "$or", Value: parts}}
}

// above is the condition for greater values of the same kind. NaN sorts before all numbers, but compares with none.
func above(lo bson.RawValue) bson.D {
	double, _ := lo.DoubleOK()
	decimal, _ := lo.Decimal128OK()
	if math.IsNaN(double) || decimal.IsNaN() {
		return bson.D{{Key: "$gte", Value: math.Inf(-1)}}
	}
	return bson.D{{Key: "$gt", Value: lo}}
}

// span reads one span, in as many chunks as its bytes need, and waits until they are emitted.
func (n *snapshot) span(ctx context.Context, coll *mongo.Collection, c collection, kinds kinds, sp span, limit int, size *atomic.Int64) error {
	for {
		k := &chunk{coll: c, seq: sp.seq, last: sp.hi.Type == 0, after: sp.hi}
		if err := n.register(ctx, k); err != nil {
			return err
		}
		cur, err := coll.Find(ctx, kinds.between(sp.lo, sp.hi), chunkFind(limit))
		if err != nil {
			return explain(err)
		}
		bytes := 0
		for cur.Next(ctx) {
			// The last span has no end of its own: documents may have joined since.
			if bytes >= chunkBytes || len(k.docs) >= 4*limit {
				k.cut = true
				break
			}
			k.docs = append(k.docs, slices.Clone(cur.Current))
			bytes += len(cur.Current)
		}
		err = cur.Err()
		closeCursor(ctx, cur)
		if err != nil {
			return explain(err)
		}
		if len(k.docs) > 0 {
			size.Store(int64(max(1, bytes/len(k.docs))))
			if last := k.docs[len(k.docs)-1].Lookup("_id"); k.cut || k.last {
				k.after = last
			}
		}
		k.ticket, k.bytes = sp.ticket, bytes
		if err := n.deliver(ctx, k); err != nil || !k.cut {
			return err
		}
		sp.lo = k.after
	}
}

// register has the stream note the changes of a chunk's collection. It must precede the read (I4).
func (n *snapshot) register(ctx context.Context, k *chunk) error {
	k.emitted = make(chan struct{})
	return n.s.do(ctx, func() { n.s.snap.windows[k.coll] = append(n.s.snap.windows[k.coll], k) })
}

// deliver passes a chunk that has been read to the stream, and waits until it is emitted.
func (n *snapshot) deliver(ctx context.Context, k *chunk) (err error) {
	count := len(k.docs)
	coll := n.client.Database(k.coll.db).Collection(k.coll.name)
	k.mayNeedTypedKeys, err = n.set.mayNeedTypedKeys(ctx, coll, k.docs)
	if err != nil {
		return err
	}
	if k.at, err = n.now(ctx); err != nil {
		return err
	}
	n.s.listener.hurry(k.at)
	if err := n.s.do(ctx, func() { n.s.snap.ready = append(n.s.snap.ready, k) }); err != nil {
		return err
	}
	select {
	case <-k.emitted:
		return n.pace.Wait(ctx, count)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// now is the server's time, up to which the stream must come before what was read may be emitted.
func (n *snapshot) now(ctx context.Context) (place, error) {
	if n.set.oplog {
		m, err := newestEntry(ctx, n.client)
		return m.ts, err
	}
	h, err := ask(ctx, n.client)
	if err != nil {
		return 0, err
	}
	return h.now(), nil
}
