package mongocdc

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// A read in the order of a random _id visits a page for each document. So the snapshot may walk along
// the record ids instead, as MongoDB's initial sync does. An update keeps a document's record id, and
// the stream has each document that gets a new one. But each member of a replica set numbers its
// records by itself, so a position is valid only for one server process and one election.

const (
	// recordOrderBytes is the smallest collection that is read in record order. The cache of any
	// server holds a smaller one, and a read by _id survives a failover.
	recordOrderBytes = 16 << 20
	// probeDocs neighbouring keys are scattered if most of their documents are farBytes apart.
	probeDocs, farBytes = 64, 1 << 20
	// passesMax is the number of passes in record order after which a load uses _id. Otherwise frequent
	// elections could keep a long load from ending.
	passesMax = 2
	// seekDocs is the number of record ids in one response of a search.
	seekDocs = 100_000
)

var (
	errRenumbered = errors.New("the server's record ids may have changed")
	errNoRecordID = errors.New("the server has returned no record id")
)

// recordRange is the unread part of a pass in record order.
type recordRange struct {
	// Numbering identifies the record ids of one server. It is empty for a read by _id.
	Numbering string `json:"numbering"`
	// After is the last record id that has been read, or 0. Last is the highest one at the start of the
	// pass. Later documents come by the stream, so fast inserts cannot keep the pass from ending.
	After int64 `json:"after"`
	Last  int64 `json:"last"`
	// Pass counts from 1.
	Pass int `json:"pass"`
}

// recordPage is the response to one read in record order.
type recordPage struct {
	Docs  []bson.Raw `bson:"firstBatch"`
	Token struct {
		// RecordID is that of the last document.
		RecordID bson.RawValue `bson:"$recordId"`
		// SyncID differs between members. Older servers lack it.
		SyncID bson.RawValue `bson:"$initialSyncId"`
	} `bson:"postBatchResumeToken"`
}

// findRecords reads up to limit documents behind a record id, and at most 16 MB. The record must
// exist, unless after is 0. projection may be nil.
func findRecords(ctx context.Context, coll *mongo.Collection, after int64, limit int, projection bson.D,
) (*recordPage, error) {
	command := bson.D{
		{Key: "find", Value: coll.Name()},
		{Key: "hint", Value: bson.D{{Key: "$natural", Value: 1}}},
		{Key: "batchSize", Value: limit},
		{Key: "singleBatch", Value: true},
		{Key: "$_requestResumeToken", Value: true},
		{Key: "readConcern", Value: bson.D{{Key: "level", Value: "majority"}}},
	}
	if after > 0 {
		command = append(command, bson.E{Key: "$_resumeAfter", Value: bson.D{{Key: "$recordId", Value: after}}})
	}
	if projection != nil {
		command = append(command, bson.E{Key: "projection", Value: projection})
	}
	var response struct{ Cursor recordPage }
	err := coll.Database().RunCommand(ctx, command).Decode(&response)
	return &response.Cursor, explain(err)
}

// onlyRecordID is a projection for recordFacts.
var onlyRecordID = bson.D{{Key: "_id", Value: 0}, {Key: "id", Value: bson.D{{Key: "$meta", Value: "recordId"}}}}

// recordFacts describes a document. The decoding fails for a clustered collection, whose record ids
// are its keys.
type recordFacts struct{ ID, Size int64 }

// numbering returns the recordRange.Numbering of the server that has just sent a page. The driver never
// returns to the primary of an earlier election, so equal results mean that no other has answered.
func (n *snapshot) numbering(ctx context.Context, page *recordPage) (string, error) {
	h, err := ask(ctx, n.client)
	if err != nil || h.mongos() || h.Topology.ProcessID.Type == 0 {
		return "", err
	}
	return fmt.Sprintf("%x-%x-%x", h.Topology.ProcessID.Value, h.ElectionID.Value, page.Token.SyncID.Value), nil
}

// chooseRecords continues a pass in record order, or begins one. It returns the zero value if the
// collection must be read by _id.
func (n *snapshot) chooseRecords(ctx context.Context, coll *mongo.Collection, from recordRange) (recordRange, error) {
	next, err := n.probeRecords(ctx, coll, from)
	if err != nil && (connectors.IsRetriable(err) || ctx.Err() != nil) {
		return recordRange{}, err
	}
	log := n.s.log.With("collection", coll.Database().Name()+"."+coll.Name())
	if err != nil { // as from a server that only imitates MongoDB
		log.Debug("cannot read the collection in record order", "err", err)
		next = recordRange{}
	}
	if from.Numbering != "" && next.Pass != from.Pass {
		log.Warn("the server or its primary has changed; the snapshot reads the collection again",
			"by_id", next.Numbering == "")
	}
	return next, nil
}

func (n *snapshot) probeRecords(ctx context.Context, coll *mongo.Collection, from recordRange) (recordRange, error) {
	if from.Numbering == "" {
		if scattered, err := isScattered(ctx, coll); err != nil || !scattered {
			return recordRange{}, err
		}
	}
	page, err := findRecords(ctx, coll, 0, 1, onlyRecordID)
	if err != nil || page.Token.RecordID.Type != bson.TypeInt64 {
		return recordRange{}, err
	}
	switch numbering, err := n.numbering(ctx, page); {
	case err != nil || numbering == "":
		return recordRange{}, err
	case numbering == from.Numbering:
		return from, nil
	case from.Pass >= passesMax:
		return recordRange{}, nil
	default:
		var last recordFacts // if another server answers, the first chunk ends the pass
		o := options.FindOne().SetSort(bson.D{{Key: "$natural", Value: -1}}).SetProjection(onlyRecordID)
		err := coll.FindOne(ctx, bson.D{}, o).Decode(&last)
		return recordRange{Numbering: numbering, Last: last.ID, Pass: from.Pass + 1}, explain(err)
	}
}

// isScattered reports whether a collection is large, and a read by _id would jump through it. It
// looks at both ends, because an application may have changed its kind of _id.
func isScattered(ctx context.Context, coll *mongo.Collection) (bool, error) {
	count, err := coll.EstimatedDocumentCount(ctx)
	if err != nil || count < probeDocs {
		return false, explain(err)
	}
	projection := append(bson.D{{Key: "size", Value: bson.D{{Key: "$bsonSize", Value: "$$ROOT"}}}}, onlyRecordID...)
	for _, order := range []int{1, -1} {
		var sample []recordFacts
		o := options.Find().SetSort(bson.D{{Key: "_id", Value: order}}).SetLimit(probeDocs).SetProjection(projection)
		cursor, err := coll.Find(ctx, bson.D{}, o)
		if err == nil {
			err = cursor.All(ctx, &sample)
		}
		if err != nil {
			return false, explain(err)
		}
		if jumps(sample, count) {
			return true, nil
		}
	}
	return false, nil
}

// jumps judges documents with neighbouring keys, from a collection of count documents.
func jumps(sample []recordFacts, count int64) bool {
	var bytes int64
	for _, doc := range sample {
		bytes += doc.Size
	}
	size, far := bytes/int64(max(1, len(sample))), 0
	for i := 1; i < len(sample); i++ {
		if distance := sample[i].ID - sample[i-1].ID; max(distance, -distance)*size > farBytes {
			far++
		}
	}
	return count*size >= recordOrderBytes && far > len(sample)/2
}

// readRecords reads one chunk after the other, while the earlier ones wait for the stream. It returns
// errRenumbered if the pass cannot continue.
func (n *snapshot) readRecords(ctx context.Context, coll *mongo.Collection, c collection, rest recordRange) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for seq, docBytes := 0, 0; ; seq++ {
			ticket, limit, err := n.reserve(ctx, docBytes)
			if err != nil {
				return err
			}
			release := func() {
				ticket.Release()
				n.ahead.Release(1)
			}
			k := &chunk{coll: c, seq: seq, ticket: ticket, records: rest}
			if err := n.fillRecords(ctx, coll, k, limit); err != nil {
				release()
				return err
			}
			rest, docBytes = k.records, k.bytes/max(1, len(k.docs))
			g.Go(func() error {
				defer release()
				return n.deliver(ctx, k)
			})
			if k.last {
				return nil
			}
		}
	})
	return g.Wait()
}

// fillRecords reads a chunk from the start of its records, and advances these.
func (n *snapshot) fillRecords(ctx context.Context, coll *mongo.Collection, k *chunk, limit int) error {
	if err := n.register(ctx, k); err != nil {
		return err
	}
	page, err := findRecords(ctx, coll, k.records.After, limit, nil)
	for after := k.records.After; hasCode(err, codeKeyNotFound); {
		if after, err = seekRecord(ctx, coll, after); err == nil {
			page, err = findRecords(ctx, coll, after, limit, nil)
		}
	}
	if err != nil {
		return err
	}
	// The response for a dropped collection has no token, so a read by _id ends its load.
	if numbering, err := n.numbering(ctx, page); err != nil {
		return err
	} else if numbering != k.records.Numbering {
		return errRenumbered
	}
	id, hasID := page.Token.RecordID.Int64OK()
	if len(page.Docs) > 0 && !hasID {
		return configdef.Errorf("%w; set %s=key", errNoRecordID, configdef.Ref(keyReadOrder))
	}
	k.docs, k.records.After, k.last = page.Docs, id, len(page.Docs) == 0 || id >= k.records.Last
	for _, doc := range k.docs {
		k.bytes += len(doc)
	}
	return nil
}

// seekRecord returns the highest existing record id below a deleted one, or 0. A read can only continue
// behind an existing record. Record ids are nearly dense, so it tries ever earlier ones.
func seekRecord(ctx context.Context, coll *mongo.Collection, deleted int64) (int64, error) {
	for found, step := deleted-1, int64(1); ; {
		page, err := findRecords(ctx, coll, found, int(min(deleted-found, seekDocs)), onlyRecordID)
		if hasCode(err, codeKeyNotFound) {
			found, step = max(0, found-step), 2*step
			continue
		}
		if err != nil || len(page.Docs) == 0 {
			return found, err
		}
		for _, doc := range page.Docs {
			id, hasID := doc.Lookup("id").Int64OK()
			if !hasID {
				return 0, errNoRecordID
			}
			if id >= deleted {
				return found, nil
			}
			found = id
		}
	}
}
