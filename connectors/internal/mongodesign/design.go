// Package mongodesign describes the parts of a MongoDB collection that its rows lack: options,
// indexes, views, and the width of integers. The source reads them, and the sink applies them.
package mongodesign

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
)

// Design is stored in table events and in targets, so only add fields.
type Design struct {
	Options Spec   `bson:"options,omitempty"`
	Indexes []Spec `bson:"indexes,omitempty"`
	// Views are those on the collection, and those on these views.
	Views []Spec `bson:"views,omitempty"`
}

// Encode returns the value of connectors.TableDefinition.Design. Extended JSON would confuse
// operators such as $regex and $type with its own notation.
func (d Design) Encode() string {
	raw, _ := bson.Marshal(d) // all values come from BSON
	return base64.StdEncoding.EncodeToString(raw)
}

// Decode reverses Encode. An empty text gives an empty design.
func Decode(text string) (d Design, err error) {
	raw, err := base64.StdEncoding.DecodeString(text)
	if err == nil && text != "" {
		err = bson.Unmarshal(raw, &d)
	}
	if err != nil {
		return d, fmt.Errorf("cannot decode the design of a collection: %w", err)
	}
	return d, nil
}

// Spec has the fields of an index, of a view, or of a collection's options, as the commands take them.
type Spec = bson.D

// Get returns the value of a field, or nil.
func Get(s Spec, key string) any {
	if at := slices.IndexFunc(s, func(e bson.E) bool { return e.Key == key }); at >= 0 {
		return s[at].Value
	}
	return nil
}

// Name returns the name of an index or a view.
func Name(s Spec) string {
	name, _ := Get(s, "name").(string)
	return name
}

// Find returns the spec with a name, or nil.
func Find(list []Spec, name string) Spec {
	if at := slices.IndexFunc(list, func(s Spec) bool { return Name(s) == name }); at >= 0 {
		return list[at]
	}
	return nil
}

// Without returns a copy that lacks some fields.
func Without(s Spec, keys ...string) Spec {
	return slices.DeleteFunc(slices.Clone(s), func(e bson.E) bool { return slices.Contains(keys, e.Key) })
}

// With returns a copy in which a field has a value. nil removes the field.
func With(s Spec, key string, value any) Spec {
	if value == nil {
		return Without(s, key)
	}
	return append(Without(s, key), bson.E{Key: key, Value: value})
}

// Number returns the value of a numeric field, and whether there is one.
func Number(s Spec, key string) (float64, bool) {
	switch n := Get(s, key).(type) {
	case int32:
		return float64(n), true
	case int64:
		return float64(n), true
	case float64:
		return n, true
	}
	return 0, false
}

// Differences returns the sorted fields whose values differ. The type of a number does not count.
func Differences(a, b Spec) (keys []string) {
	for _, e := range slices.Concat(a, b) {
		if printField(a, e.Key) != printField(b, e.Key) {
			keys = append(keys, e.Key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// Same reports whether two specs have no Differences.
func Same(a, b Spec) bool { return len(Differences(a, b)) == 0 }

func printField(s Spec, key string) string {
	if n, ok := Number(s, key); ok {
		return fmt.Sprint(n)
	}
	text, _ := bson.MarshalExtJSON(bson.D{{Key: "v", Value: Get(s, key)}}, false, false) // it comes from BSON
	return string(text)
}

// Entry is a collection or a view, as the server lists it.
type Entry struct {
	Name, Type string
	Options    Spec
}

// View returns the spec of an entry that is a view.
func (e Entry) View() Spec { return With(e.Options, "name", e.Name) }

// List returns a database's entries that match a filter, sorted by name.
func List(ctx context.Context, db *mongo.Database, filter bson.D) (entries []Entry, err error) {
	cursor, err := db.ListCollections(ctx, filter)
	if err == nil {
		err = cursor.All(ctx, &entries)
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, err
}

// Defaults has the options that collMod can set and remove, each with the value that removes it.
var Defaults = Spec{
	{Key: "validator", Value: bson.D{}},
	{Key: "validationLevel", Value: "strict"},
	{Key: "validationAction", Value: "error"},
	{Key: "changeStreamPreAndPostImages", Value: bson.D{{Key: "enabled", Value: false}}},
	{Key: "expireAfterSeconds", Value: "off"},
}

var fixedOptions = []string{"collation", "clusteredIndex", "capped", "size", "max"}

// Portable returns the options that an application can notice, without those at their default.
func Portable(options Spec) Spec {
	return slices.DeleteFunc(slices.Clone(options), func(e bson.E) bool {
		if Get(Defaults, e.Key) != nil {
			return printField(options, e.Key) == printField(Defaults, e.Key)
		}
		return !slices.Contains(fixedOptions, e.Key)
	})
}

// ReadIndexes returns a collection's indexes by name, without that of _id. Each names its collation,
// so that it does not inherit the collection's.
func ReadIndexes(ctx context.Context, c *mongo.Collection) (indexes []Spec, err error) {
	var listed []Spec
	cursor, err := c.Indexes().List(ctx)
	if err == nil {
		err = cursor.All(ctx, &listed)
	}
	for _, index := range listed {
		if Name(index) == "_id_" || Get(index, "clustered") != nil {
			continue
		}
		if Get(index, "collation") == nil {
			index = With(index, "collation", bson.D{{Key: "locale", Value: "simple"}})
		}
		indexes = append(indexes, Without(index, "v", "ns", "background", "2dsphereIndexVersion"))
	}
	slices.SortFunc(indexes, func(a, b Spec) int { return strings.Compare(Name(a), Name(b)) })
	return indexes, err
}

// Read returns the designs of some collections by name. omitted names the views that need another
// collection.
func Read(ctx context.Context, db *mongo.Database, names []string) (_ map[string]Design, omitted []string, _ error) {
	entries, err := List(ctx, db, bson.D{})
	if err != nil {
		return nil, nil, err
	}
	designs, sorted := map[string]Design{}, slices.Sorted(slices.Values(names))
	var views []Spec
	for _, e := range entries {
		if e.Type == "view" {
			views = append(views, e.View())
		} else if _, wanted := slices.BinarySearch(sorted, e.Name); wanted {
			indexes, err := ReadIndexes(ctx, db.Collection(e.Name))
			if err != nil {
				return nil, nil, err
			}
			designs[e.Name] = Design{Options: Portable(e.Options), Indexes: indexes}
		}
	}
	return designs, attachViews(designs, views), nil
}
