package mongosink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

var _ contract.ExpiryReader = (*task)(nil)

const (
	// clockSkew is how far the server's clock may be ahead.
	clockSkew = time.Minute
	// expiryQueryBytes keeps a command below the server's limit of 16 MiB.
	expiryQueryBytes = 1 << 20
	indexField       = "_millrace_index"
)

// ttlIndex is an index as the server lists it. Seconds is nil unless it removes documents.
type ttlIndex struct {
	Key     bson.D   `bson:"key"`
	Seconds *float64 `bson:"expireAfterSeconds"`
	Partial bson.D   `bson:"partialFilterExpression"`
}

// ttlTest has the server apply a collection's TTL indexes to documents that it lacks.
type ttlTest struct {
	config  map[string]string
	layout  *layout
	indexes []ttlIndex
	// fields are the top-level fields that the indexes read, and columns have their values.
	fields, columns []string
}

// ReadExpiry implements contract.ExpiryReader with the collection's TTL indexes.
func (*task) ReadExpiry(
	ctx context.Context, config map[string]string, of contract.ExpiringCopy,
) (*contract.Expiry, error) {
	test := &ttlTest{config: config}
	var indexes []ttlIndex
	err := withMirror(ctx, config, func(m *mirror) (err error) {
		test.layout, _, err = m.catalog.readLayout(ctx, of.Table)
		if err != nil || test.layout == nil {
			return err
		}
		cursor, err := m.db.Collection(of.Table).Indexes().List(ctx)
		if err != nil {
			return explain(err)
		}
		return explain(cursor.All(ctx, &indexes))
	})
	for _, index := range indexes {
		if index.Seconds == nil || len(index.Key) != 1 {
			continue
		}
		if !test.needFields(index.Key, of.Known) {
			index.Key = nil
		}
		if !test.needFields(index.Partial, of.Known) {
			index.Partial = nil
		}
		test.indexes = append(test.indexes, index)
	}
	if err != nil || len(test.indexes) == 0 {
		return nil, err
	}
	return &contract.Expiry{Columns: test.columns, Expired: test.findExpired}, nil
}

// needFields notes the fields of a filter, and reports whether their columns are known.
func (t *ttlTest) needFields(filter bson.D, known []string) bool {
	for _, e := range filter {
		if terms, ok := e.Value.(bson.A); ok && strings.HasPrefix(e.Key, "$") { // $and, $or
			for _, term := range terms {
				if inner, _ := term.(bson.D); !t.needFields(inner, known) {
					return false
				}
			}
			continue
		}
		field, _, _ := strings.Cut(e.Key, ".")
		t.fields = append(t.fields, field)
		for _, c := range t.layout.Columns {
			needed := fieldOf(c.Name) == field || t.layout.Documents && c.Name == docColumn
			if needed && !slices.Contains(known, c.Name) {
				return false
			}
			if needed && !slices.Contains(t.columns, c.Name) {
				t.columns = append(t.columns, c.Name)
			}
		}
	}
	return true
}

// kindFamilies has a family for each kind whose values are not stored as text.
var kindFamilies = map[kind]record.Family{
	kindBool: record.FamilyBoolean, kindInteger: record.FamilyBigInt, kindDecimal: record.FamilyDecimal,
	kindDouble: record.FamilyDouble, kindBinary: record.FamilyBlob, kindJSON: record.FamilyJSON,
	kindDay: record.FamilyDate, kindMoment: record.FamilyDateTime,
}

// documentOf returns the needed fields of a row, as the mirror would store them.
func (t *ttlTest) documentOf(row [][]byte) (doc bson.D, err error) {
	for i, name := range t.columns {
		fields := bson.D{{Key: fieldOf(name)}}
		switch family, typed := kindFamilies[t.layout.Columns[t.layout.find(name)].Kind]; {
		case row[i] == nil:
		case t.layout.Documents && name == docColumn:
			fields = nil
			err = bson.UnmarshalExtJSON(exactNumbers(row[i]), false, &fields)
		case typed:
			fields[0].Value, err = parseValue(&record.Column{Family: family}, row[i])
		default:
			fields[0].Value = string(row[i])
		}
		if err != nil {
			return nil, fmt.Errorf("column %s: %w", name, err)
		}
		doc = append(doc, fields...)
	}
	return slices.DeleteFunc(doc, func(e bson.E) bool { return !slices.Contains(t.fields, e.Key) }), nil
}

// findExpired is contract.Expiry.Expired.
func (t *ttlTest) findExpired(ctx context.Context, rows [][][]byte) (found []int, err error) {
	err = withMirror(ctx, t.config, func(m *mirror) error {
		var docs []bson.Raw
		size := 0
		for i, row := range rows {
			doc, err := t.documentOf(row)
			if err != nil {
				return err
			}
			raw, err := bson.Marshal(append(doc, bson.E{Key: indexField, Value: i}))
			if err != nil {
				return err
			}
			docs, size = append(docs, raw), size+len(raw)
			if size < expiryQueryBytes && i < len(rows)-1 {
				continue
			}
			expired, err := t.selectExpired(ctx, m.db, docs)
			if err != nil {
				return fmt.Errorf("cannot apply the TTL indexes to the missing documents: %w", explain(err))
			}
			found, docs, size = append(found, expired...), nil, 0
		}
		return nil
	})
	return found, err
}

func (t *ttlTest) selectExpired(ctx context.Context, db *mongo.Database, docs []bson.Raw) (found []int, err error) {
	var rules bson.A
	for _, index := range t.indexes {
		due := bson.M{}
		for _, key := range index.Key {
			due[key.Key] = bson.M{"$lte": time.Now().Add(clockSkew - time.Duration(*index.Seconds)*time.Second)}
		}
		rules = append(rules, bson.M{"$and": bson.A{due, append(bson.D{}, index.Partial...)}})
	}
	// The collection's layout carries the documents, because $documents needs MongoDB 5.1.
	cursor, err := db.Collection(catalogName).Aggregate(ctx, []bson.M{
		{"$limit": 1},
		{"$project": bson.M{"docs": bson.M{"$literal": docs}}},
		{"$unwind": "$docs"},
		{"$replaceRoot": bson.M{"newRoot": "$docs"}},
		{"$match": bson.M{"$or": rules}},
		{"$project": bson.M{indexField: 1}},
	})
	if err != nil {
		return nil, err
	}
	defer cursor.Close(ctx)
	for cursor.Next(ctx) {
		found = append(found, int(cursor.Current.Lookup(indexField).AsInt64()))
	}
	return found, cursor.Err()
}
