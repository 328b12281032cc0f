package mongosink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors/record"
)

// ownID is the place of the column _id in a table that has another key; -1: there is none. Such an _id is the
// document's, as in MongoDB's own sink, unless the config says that the key is.
func (t *task) ownID(table *record.Table, key []int) int {
	if t.v.String(keyID) != idAuto {
		return -1
	}
	at := slices.IndexFunc(table.Columns, func(c record.Column) bool { return c.Name == "_id" })
	if slices.Contains(key, at) {
		return -1
	}
	return at
}

// id makes the _id of a row, of the column own if the row has it.
func (t *task) id(table *record.Table, key []int, own int, row record.Row) (docID, error) {
	if hasOwn(own, row) {
		key = []int{own}
	}
	return t.values.id(table, key, row)
}

func hasOwn(own int, row record.Row) bool {
	return own >= 0 && own < len(row) && row[own].Kind != record.KindAbsent && row[own].Kind != record.KindNull
}

// byKey finds a row's document by the columns of its key.
func (t *task) byKey(table *record.Table, key []int, row record.Row) (bson.D, error) {
	var filter bson.D
	for _, at := range key {
		v, err := t.values.value(table, at, row[at])
		if err != nil {
			return nil, err
		}
		filter = append(filter, bson.E{Key: table.Columns[at].Name, Value: v})
	}
	return filter, nil
}

// makeWay deletes a row's document under its key's value: earlier releases wrote it there. The columns of the key are
// in the filter, so that another row's document stays, whose own _id is that value.
func (t *task) makeWay(p *pending, table *record.Table, key []int, row record.Row, index int) error {
	old, err := t.values.id(table, key, row)
	if err != nil {
		return err
	}
	filter, err := t.byKey(table, key, row)
	if err != nil {
		return err
	}
	p.add(old.text, mongo.NewDeleteOneModel().SetFilter(append(old.filter(), filter...)), index, false)
	return nil
}

// apart reports whether the documents of a collection have an _id of their own beside the columns of the key. A
// tombstone does not tell; what was written before does.
func (t *task) apart(ctx context.Context, tgt target, table *record.Table, key []int) (bool, error) {
	if known, ok := t.own[tgt]; ok {
		return known, nil
	}
	doc, err := t.client.Database(tgt.db).Collection(tgt.coll).FindOne(ctx, bson.D{}).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return false, nil // not for ever: another task may write the first one
	}
	if err != nil {
		return false, fmt.Errorf("cannot read a document of %s.%s: %w", tgt.db, tgt.coll, explain(err))
	}
	apart := false
	for _, at := range key {
		name := table.Columns[at].Name
		id := doc.Lookup("_id")
		if part, ok := id.DocumentOK(); ok {
			id = part.Lookup(name)
		}
		value := doc.Lookup(name)
		apart = apart || !value.IsZero() && !value.Equal(id)
	}
	t.own[tgt] = apart
	return apart, nil
}
