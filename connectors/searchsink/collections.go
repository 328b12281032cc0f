package searchsink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// For analytics, the documents of a MongoDB collection have plain dates, numbers and ids. These no
// longer tell their types, so the member originalMember keeps the source's JSON for comparisons and
// conversions. A field has this form if its mapping has that member, so an index never mixes forms.

const (
	originalMember = "_millrace_original"
	// keyValues converts existing indexes.
	keyValues                   = "mongodb.values"
	plainValues, extendedValues = "plain", "extended"
	// triedMax bounds the remembered paths of an index (I8). The server's default limit is 1000 fields.
	triedMax = 2000
)

var (
	// plainField is objectField for the plain form.
	plainField = object{"properties": object{
		wrapper: object{"type": "text"}, originalMember: object{"type": "object", "enabled": false},
	}}
	// memberFields has the mappings that the server would not guess.
	memberFields = map[memberKind]object{
		kindDate: {"type": "date", "ignore_malformed": true},
		kindID:   {"type": "keyword", "ignore_above": 256, "fields": keywordField},
		kindLong: {"type": "long", "coerce": false, "fields": keywordField},
	}
	// unfitTypes has the types of fields that accept a kind of value, but give wrong answers on it.
	unfitTypes = map[memberKind][]any{
		kindText: {"date"}, kindNumber: {"date", "text"}, kindLong: {"date", "text", "double"}, kindID: {"date"},
		kindDate: {"text", "double"},
	}
)

func isPlain(field object) bool {
	members, _ := field["properties"].(object)
	return members[originalMember] != nil
}

// isCollection reports whether a definition is that of a MongoDB source.
func isCollection(d *connectors.TableDefinition) bool {
	if d == nil || d.Dialect != "" || len(d.Columns) < 2 {
		return false
	}
	return d.Columns[0].Name == "_id" && d.Columns[1].Name == "doc"
}

// holdsCollection is isCollection for a stored state. A collection's name is also its ID.
func holdsCollection(s *follow.State) bool {
	isLive := s.Target != "" && !s.Dropped && !s.Naming.Aside
	return isLive && strings.HasSuffix(s.ID, "/"+s.Name) && s.Layout.Has("_id") && s.Layout.Has("doc")
}

// originalOf returns the source's JSON for a value in the plain form. It returns any other value as
// it is, also one whose plain members were changed, so that a comparison finds the change.
func originalOf(value json.RawMessage) json.RawMessage {
	if !bytes.Contains(value, []byte(originalMember)) {
		return value
	}
	stored, _ := decodeJSON(value).(object)
	original, ok := stored[originalMember].(string)
	delete(stored, originalMember)
	if ok && reflect.DeepEqual(stored, new(flattener).flattenColumn("", []byte(original))) {
		return json.RawMessage(original)
	}
	return value
}

// toPlain returns a column's JSON in the plain form, and its members. It can be repeated.
func toPlain(column string, value json.RawMessage) (json.RawMessage, []member) {
	var f flattener
	value = originalOf(value)
	doc := f.flattenColumn(column, value)
	if f.changed && doc[originalMember] == nil {
		doc[originalMember] = string(value)
		value, _ = json.Marshal(doc) // all values come from JSON
	}
	return value, f.members
}

// plainIndex is the known mapping of an index.
type plainIndex struct {
	*index
	// columns are the fields in the plain form.
	columns []string
	// tried has the paths that the task has tried to map.
	tried map[string]bool
}

// typeAt returns the type of a member's field, and whether it has a mapping.
func (x *plainIndex) typeAt(path string) (typ any, mapped bool) {
	column, rest, _ := strings.Cut(path, ".")
	field := x.fields[column]
	for name := range strings.SplitSeq(rest, ".") {
		members, _ := field["properties"].(object)
		field, _ = members[name].(object)
	}
	return field["type"], field != nil
}

// collections gives documents the form of their index.
type collections struct {
	tc        connectors.TaskContext
	v         configdef.Values
	server    *server
	follower  *follow.Follower
	counts    *follow.Counts
	analytics bool

	// indexes is a cache, which table events clear.
	indexes map[string]*plainIndex
	// inEvent means that the present table event is that of a collection.
	inEvent bool
	// reported means that no event has come since the last report.
	reported bool
}

// chosen returns the value of keyValues, or "".
func (c *collections) chosen() string {
	if !c.v.IsSet(keyValues) {
		return ""
	}
	return c.v.String(keyValues)
}

func (c *collections) indexOf(ctx context.Context, name string) (*plainIndex, error) {
	if x := c.indexes[name]; x != nil {
		return x, nil
	}
	x, err := c.load(ctx, name)
	if err == nil {
		c.indexes[name] = x
	}
	return x, err
}

// load is indexOf without the cache. It is safe for concurrent use.
func (c *collections) load(ctx context.Context, name string) (*plainIndex, error) {
	x := &plainIndex{tried: map[string]bool{}}
	if err := c.read(ctx, name, x); err != nil {
		return nil, err
	}
	for column, field := range x.fields {
		if isPlain(field) {
			x.columns = append(x.columns, column)
		}
	}
	return x, nil
}

// read reads a mapping. A user who may only write cannot have created the plain form.
func (c *collections) read(ctx context.Context, name string, x *plainIndex) error {
	return c.server.patiently(ctx, func() (err error) {
		x.index, err = c.server.readIndex(ctx, name)
		if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusForbidden {
			return nil
		}
		return err
	})
}

// prepare converts the documents of writes, and maps their new members.
func (c *collections) prepare(ctx context.Context, writes []*write) error {
	found := map[*plainIndex]map[member]int64{}
	for _, w := range writes {
		if w.doc == nil {
			continue
		}
		x, err := c.indexOf(ctx, w.index)
		if err != nil {
			return err
		}
		for _, column := range x.columns {
			if !hasValue(w.doc.values, column) {
				continue
			}
			if found[x] == nil {
				found[x] = map[member]int64{}
			}
			var members []member
			w.doc.values[column], members = toPlain(column, w.doc.values[column])
			for _, m := range members {
				found[x][m]++
			}
		}
	}
	for x, counts := range found {
		if err := c.declare(ctx, x, counts); err != nil {
			delete(c.indexes, x.name)
			return err
		}
		for m, n := range counts {
			if typ, _ := x.typeAt(m.path); slices.Contains(unfitTypes[m.kind], typ) {
				c.counts.Objects += n
			}
		}
	}
	return nil
}

// declare maps the new members that need it. The highest kind of a member decides.
func (c *collections) declare(ctx context.Context, x *plainIndex, members map[member]int64) error {
	kinds := map[string]memberKind{}
	for m := range members {
		if _, mapped := x.typeAt(m.path); !mapped {
			kinds[m.path] = max(kinds[m.path], m.kind)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(kinds)) {
		field := memberFields[kinds[path]]
		if field == nil || x.tried[path] || len(x.tried) >= triedMax {
			continue
		}
		x.tried[path] = true
		err := c.server.patiently(ctx, func() error {
			body := object{"properties": object{path: field}}
			return c.server.request(ctx, http.MethodPut, pathOf(x.name)+"/_mapping", body, nil)
		})
		// A refusal means that the member has another type, or no room. Its document then shows that.
		if se, ok := errors.AsType[*statusError](err); err != nil && (!ok || se.status != http.StatusBadRequest) {
			return err
		}
	}
	if len(kinds) == 0 {
		return nil
	}
	return c.read(ctx, x.name, x)
}

// report names the indexes that keep extended JSON, unless the user has chosen that.
func (c *collections) report(ctx context.Context) error {
	if c.reported || !c.analytics || c.chosen() == extendedValues {
		return nil
	}
	var found []connectors.Finding
	for _, s := range c.follower.States() {
		if !holdsCollection(s) {
			continue
		}
		x, err := c.indexOf(ctx, s.Target)
		if err != nil {
			return err
		}
		if len(x.columns) > 0 || x.fields["doc"] == nil {
			continue
		}
		if x.own && x.fields["doc"]["type"] == "text" {
			found = append(found, tables.DocumentsAsText(s.Name))
			continue
		}
		fix := "set " + keyValues + ": " + plainValues + " in the target's config, which converts and loads the index"
		if !x.own || !hasMembers(x.fields["doc"]) {
			fix = "create the index again, with the member doc." + originalMember + ` as {"type": "object", ` +
				`"enabled": false} in your mapping, and reload the table`
		}
		found = append(found, connectors.Finding{
			Code: connectors.CodeAnswersDiffer, Table: s.Name, Fix: fix,
			Message: "Index " + s.Target + ` has MongoDB's dates, decimals and ids as objects such as {"$date": …}, ` +
				"so filters and aggregations on them miss documents",
		})
	}
	slices.SortFunc(found, func(a, b connectors.Finding) int { return strings.Compare(a.Table, b.Table) })
	c.tc.SetFindings("values of MongoDB", found...)
	c.reported = true
	return nil
}
