package mongosink

import (
	"context"
	"maps"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/record"
)

var _ follow.Archive = (*mirror)(nil)

// idsPerCommand bounds the keys in one command on saved documents.
const idsPerCommand = 1000

// filterOfRows selects the documents of some rows. names has the result of nameOf for each row's
// document. It is empty for a row without a valid key.
func (l *layout) filterOfRows(t *record.Table, rows []record.Row) (filter bson.D, names []string) {
	ids, texts := bson.A{}, bson.A{}
	names = make([]string, len(rows))
	for i, row := range rows {
		if !l.Documents {
			if id, err := l.idOfRow(t, row); err == nil {
				ids, names[i] = append(ids, id.v), id.text
			}
			continue
		}
		_, text := datumIn(t, row, idColumn)
		texts, names[i] = append(texts, string(text.B)), "="+string(text.B)
		for _, own := range commonIDs(string(text.B)) {
			if id, err := l.idOfDocument(t, row, own); err == nil {
				ids = append(ids, id.v)
			}
		}
	}
	if !l.Documents || l.CommonIDs {
		return fieldAmong(idColumn, ids), names
	}
	return bson.D{{Key: "$or", Value: bson.A{fieldAmong(idColumn, ids), fieldAmong(idTextField, texts)}}}, names
}

// nameOf identifies a stored document that has at least its _id and idTextField.
func (l *layout) nameOf(stored bson.Raw) (string, error) {
	if l.Documents {
		id, _, err := l.printDocument(stored, false)
		return "=" + string(id), err
	}
	raw, err := bson.Marshal(filterOf(stored))
	return string(raw), err
}

// HasKeys implements follow.Archive.
func (m *mirror) HasKeys(ctx context.Context, copyName string, keys follow.Keys, table string) ([]bool, error) {
	l, _, err := m.catalog.readLayout(ctx, copyName)
	if l == nil || err != nil {
		return make([]bool, len(keys.Rows)), err
	}
	var found []bool
	for rows := range slices.Chunk(keys.Rows, idsPerCommand) {
		filter, names := l.filterOfRows(keys.Table, rows)
		stored, err := m.findNames(ctx, l, table, filter)
		if err != nil {
			return nil, err
		}
		unmatched := maps.Clone(stored)
		for _, name := range names {
			delete(unmatched, name)
		}
		for _, name := range names {
			// A collation can match another spelling, so an unmatched document may belong to any key.
			found = append(found, stored[name] || len(unmatched) > 0)
		}
	}
	return found, nil
}

func (m *mirror) findNames(ctx context.Context, l *layout, collection string, filter bson.D) (map[string]bool, error) {
	var documents []bson.Raw
	onlyIDs := options.Find().SetProjection(bson.D{{Key: idColumn, Value: 1}, {Key: idTextField, Value: 1}})
	cursor, err := m.db.Collection(collection).Find(ctx, filter, onlyIDs)
	if err == nil {
		err = cursor.All(ctx, &documents)
	}
	if err != nil {
		return nil, explain(err)
	}
	names := map[string]bool{}
	for _, stored := range documents {
		name, err := l.nameOf(stored)
		if err != nil {
			return nil, err
		}
		names[name] = true
	}
	return names, nil
}

// SaveKeys implements follow.Archive.
func (m *mirror) SaveKeys(ctx context.Context, from string, keys follow.Keys, to follow.Destination) error {
	l, _, err := m.catalog.readLayout(ctx, from)
	if l == nil || err != nil { // HasKeys has found nothing either
		return err
	}
	for rows := range slices.Chunk(keys.Rows, idsPerCommand) {
		filter, _ := l.filterOfRows(keys.Table, rows)
		if err := m.saveMatching(ctx, from, filter, to); err != nil {
			return err
		}
	}
	return nil
}

// SaveAll implements follow.Archive.
func (m *mirror) SaveAll(ctx context.Context, from string, rows follow.Stale, to follow.Destination) error {
	return m.forStale(ctx, rows, func(filter bson.D) error { return m.saveMatching(ctx, from, filter, to) })
}

func (m *mirror) saveMatching(ctx context.Context, from string, filter bson.D, to follow.Destination) error {
	l, _, err := m.catalog.readLayout(ctx, from)
	if err != nil {
		return err
	}
	stages := mongo.Pipeline{{{Key: "$match", Value: filter}}}
	if to.KeysOnly && l != nil {
		l.Columns = slices.DeleteFunc(l.Columns, func(c storedColumn) bool {
			return !l.inKey(c.Name) && (!l.Documents || c.Name != docColumn) // a scan needs it to print the _id
		})
		fields := bson.D{{Key: idTextField, Value: 1}}
		for _, part := range l.Key {
			fields = append(fields, bson.E{Key: fieldOf(part.Column), Value: 1})
		}
		stages = append(stages, bson.D{{Key: "$project", Value: fields}})
	}
	err = m.aggregate(ctx, from, append(stages, mergeInto(to.Table, "keepExisting")))
	if err != nil || l == nil {
		return err
	}
	l.Name, l.Designed, l.Design, l.Made = to.Table, false, "", ""
	return m.catalog.claim(ctx, l)
}

func mergeInto(collection, whenMatched string) bson.D {
	options := bson.D{{Key: "into", Value: collection}, {Key: "whenMatched", Value: whenMatched}}
	return bson.D{{Key: "$merge", Value: options}}
}

// DropEqual implements follow.Archive.
func (m *mirror) DropEqual(ctx context.Context, from follow.Destination, copyName string) error {
	saved := from.Table
	if err := m.waiting.settleCollection(ctx, copyName); err != nil {
		return err
	}
	if waits, err := m.waiting.has(ctx, copyName); waits || err != nil { // they may still replace equal documents
		return err
	}
	lookup := bson.D{
		{Key: "from", Value: copyName},
		{Key: "localField", Value: idColumn},
		{Key: "foreignField", Value: idColumn},
		{Key: "as", Value: "now"},
	}
	equal := mongo.Pipeline{
		operation("$project", "old", "$$ROOT"),
		{{Key: "$lookup", Value: lookup}},
		{{Key: "$unwind", Value: "$now"}},
	}
	if !from.KeysOnly {
		equal = append(equal,
			bson.D{{Key: "$unset", Value: bson.A{"old." + follow.StampColumn, "now." + follow.StampColumn}}},
			bson.D{{Key: "$match", Value: operation("$expr", "$eq", bson.A{"$old", "$now"})}})
	}
	return m.forIDs(ctx, saved, equal, func(ids bson.A) error {
		_, err := m.db.Collection(saved).DeleteMany(ctx, fieldAmong(idColumn, ids))
		return err
	})
}

// forIDs passes on the _id of each result of an aggregation, in batches.
func (m *mirror) forIDs(ctx context.Context, collection string, stages mongo.Pipeline, use func(bson.A) error) error {
	stages = append(stages, operation("$project", idColumn, 1))
	cursor, err := m.db.Collection(collection).Aggregate(ctx, stages, options.Aggregate().SetBatchSize(idsPerCommand))
	if err != nil {
		return explain(err)
	}
	defer cursor.Close(ctx)
	var ids bson.A
	for cursor.Next(ctx) {
		if ids = append(ids, slices.Clone(cursor.Current).Lookup(idColumn)); cursor.RemainingBatchLength() > 0 {
			continue
		}
		if err := use(ids); err != nil {
			return explain(err)
		}
		ids = nil
	}
	return explain(cursor.Err())
}

// Restore implements follow.Archive. A document can make way for another one, so the refused
// documents are tried again while any succeeds.
func (m *mirror) Restore(ctx context.Context, saved, copyName string) (refused int64, _ error) {
	unstamp := bson.D{{Key: "$unset", Value: follow.StampColumn}}
	err := m.aggregate(ctx, saved, mongo.Pipeline{unstamp, mergeInto(copyName, "replace")})
	if !mongoclient.HasCode(err, codeDuplicateKey) && !mongoclient.HasCode(err, codeInvalidDocument) {
		return 0, err
	}
	if err := m.update(ctx, saved, follow.Shard{}, operation("$unset", follow.StampColumn, "")); err != nil {
		return 0, err
	}
	var left []bson.Raw
	err = readPages(ctx, m.db.Collection(saved), bson.D{}, func(page []bson.Raw) error {
		some, err := m.replaceFitting(ctx, copyName, page)
		left = append(left, some...)
		return err
	})
	for before := 0; err == nil && len(left) != before; {
		before = len(left)
		left, err = m.replaceFitting(ctx, copyName, left)
	}
	if err != nil {
		return 0, err
	}
	for page := range slices.Chunk(left, pageDocuments) {
		if _, err := m.db.Collection(saved).DeleteMany(ctx, filterOfAll(page)); err != nil {
			return 0, explain(err)
		}
	}
	return int64(len(left)), nil
}

// replaceFitting writes documents to a collection, and returns the refused ones.
func (m *mirror) replaceFitting(ctx context.Context, name string, docs []bson.Raw) (refused []bson.Raw, _ error) {
	refusals, err := m.send(ctx, m.db.Collection(name), replacementsOf(docs), false)
	for _, r := range refusals {
		refused = append(refused, docs[r.Index])
	}
	return refused, err
}
