package mongosink

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// conversion rewrites the documents of a collection for new types or a new key.
type conversion struct {
	// layout has the new key, and still the old kinds.
	*layout
	changed []*record.Column
	// moves means that documents get another _id.
	moves bool
	lost  bool
}

// Convert implements follow.Target.
func (m *mirror) Convert(ctx context.Context, name string, change follow.Conversion) (lost bool, err error) {
	l, _, err := m.catalog.readLayout(ctx, name)
	if l == nil || err != nil { // the reload replaces documents that have no layout
		return false, err
	}
	c := &conversion{layout: l, moves: change.Rekey && !l.hasKeyOf(change.Table)}
	rekey := c.moves
	for _, at := range change.Columns {
		to := &change.Table.Columns[at]
		if have := l.find(to.Name); have >= 0 && l.Columns[have].Kind != kindOf(to) {
			c.changed, c.moves = append(c.changed, to), c.moves || l.inKey(to.Name)
		}
	}
	if !c.moves && len(c.changed) == 0 {
		return false, nil
	}
	hasRows, err := m.hasRows(ctx, name)
	if err != nil {
		return false, err
	}
	waits, err := m.waiting.has(ctx, name) // the reload replaces these documents
	if err != nil {
		return false, err
	}
	// A value that an interrupted attempt has converted may change again.
	c.lost, l.Converting = l.Converting && hasRows || waits, true
	if err := m.catalog.saveLayout(ctx, l); err != nil {
		return false, err
	}
	if rekey {
		l.setKey(change.Table)
	}
	switch {
	case !hasRows:
	case l.Documents || c.moves && l.Designed:
		c.lost = true // the reload writes each document with its new _id, and removes the old one
	case c.moves:
		err = m.rebuild(ctx, c)
	default:
		err = m.rewrite(ctx, c, name)
	}
	if err != nil {
		return false, err
	}
	for _, to := range c.changed {
		l.Columns[l.find(to.Name)].Kind = kindOf(to)
	}
	l.Converting = false
	return c.lost, m.catalog.claim(ctx, l)
}

// rebuild gives the documents their new _id in another collection, because a new _id can be the old
// one of another document. $out then replaces all documents at once, and keeps the indexes.
func (m *mirror) rebuild(ctx context.Context, c *conversion) error {
	scratch := m.db.Collection(tables.Shorten("millrace_new_"+c.Name, 63))
	if err := scratch.Drop(ctx); err != nil {
		return explain(err)
	}
	if err := m.rewrite(ctx, c, scratch.Name()); err != nil {
		return err
	}
	if err := m.pour(ctx, scratch.Name(), follow.Shard{}, "$out", c.Name); err != nil {
		return err
	}
	return explain(scratch.Drop(ctx))
}

// rewrite writes the converted documents to a collection, which may be their own.
func (m *mirror) rewrite(ctx context.Context, c *conversion, to string) error {
	cursor, err := m.db.Collection(c.Name).Find(ctx, bson.D{})
	if err != nil {
		return explain(err)
	}
	defer cursor.Close(ctx)
	var models []mongo.WriteModel
	for cursor.Next(ctx) {
		doc, err := c.convert(slices.Clone(cursor.Current))
		if err != nil {
			return err
		}
		if doc != nil {
			models = append(models, mongo.NewReplaceOneModel().SetFilter(doc[:1]).SetReplacement(doc).SetUpsert(c.moves))
		}
		if cursor.RemainingBatchLength() > 0 || len(models) == 0 { // so the server's batches bound the memory
			continue
		}
		result, err := m.db.Collection(to).BulkWrite(ctx, models)
		if err != nil {
			return explain(err)
		}
		c.lost, models = c.lost || c.moves && result.MatchedCount > 0, nil
	}
	return explain(cursor.Err())
}

var errNoKeyValue = errors.New("the document lacks a value of the new key")

// convert returns a document with _id as its first field, or nil if it has no place under the new
// key.
func (c *conversion) convert(stored bson.Raw) (doc bson.D, err error) {
	elements, err := stored.Elements()
	if err != nil {
		return nil, err
	}
	doc = bson.D{{Key: "_id", Value: stored.Lookup("_id")}}
	for _, e := range elements {
		var value any
		if e.Value().Type != bson.TypeNull {
			value = e.Value()
		}
		if at := slices.IndexFunc(c.changed, func(to *record.Column) bool { return fieldOf(to.Name) == e.Key() }); at >= 0 {
			if value = c.convertValue(c.changed[at], e.Value()); value == nil {
				continue // a missing field is NULL in each kind
			}
		}
		if e.Key() != "_id" {
			doc = append(doc, bson.E{Key: e.Key(), Value: value})
		}
	}
	if !c.moves {
		return doc, nil
	}
	id, err := c.id(func(name string) (any, error) {
		if at := slices.IndexFunc(doc, func(e bson.E) bool { return e.Key == fieldOf(name) && e.Value != nil }); at >= 0 {
			return doc[at].Value, nil
		}
		return nil, errNoKeyValue
	})
	if errors.Is(err, errNoKeyValue) {
		c.lost = true
		return nil, nil
	}
	doc[0].Value = id.v
	return doc, err
}

func (c *conversion) convertValue(to *record.Column, v bson.RawValue) any {
	text := printValue(c.Columns[c.find(to.Name)].Kind, v)
	if text == nil {
		return nil
	}
	value, err := parseValue(to, text)
	if err != nil {
		c.lost = true
		return nil
	}
	return value
}
