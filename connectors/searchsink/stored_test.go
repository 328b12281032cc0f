package searchsink

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func mustCall(t *testing.T, s testkit.SearchServer, method, path, body string) {
	t.Helper()
	if status := s.Call(t, method, path, body, nil); status >= 300 {
		t.Fatalf("%s %s: status %d", method, path, status)
	}
}

func checkContents(t *testing.T, s testkit.SearchServer, index string, want map[string]string) {
	t.Helper()
	if diff := cmp.Diff(want, contents(t, s, index)); diff != "" {
		t.Errorf("index %s: %s", index, diff)
	}
}

func checkTableError(t *testing.T, err error, says string) {
	t.Helper()
	_, ofTable := errors.AsType[*tables.TableError](err)
	if !ofTable || connectors.Blamed(err) != nil || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want an error of the table: %s", err, says)
	}
}

// No record is blamed for a problem of its index.
func TestIndexErrors(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, absent, one := s.Prefix(t), record.Datum{}, record.Int(1)
		k := open(t, s, prefix, keyRetries, "0")
		tab := table("x", "id int", "title text", "body text", "meta json")
		mustCall(t, s, http.MethodPut, "/"+prefix+"x", `{"mappings":{"_source":{"excludes":["body","meta.big"]}}}`)
		meta := text(`{"big":1,"small":1}`)
		mustPut(t, k, at(1, record.OpCreate, tab, one, text("a"), text("b"), meta))
		checkTableError(t, put(t, k, at(2, record.OpUpdate, tab, one, text("a"), absent, meta)), `"body"`)
		checkTableError(t, put(t, k, at(2, record.OpUpdate, tab, one, text("a"), text("b"), absent)), `"meta"`)
		partial := at(2, record.OpUpdate, tab, one, absent, text("b"), meta)
		mustPut(t, k, partial)

		mustCall(t, s, http.MethodPut, "/"+prefix+"x/_mapping", `{"dynamic":"strict"}`)
		checkTableError(t, put(t, k, at(3, record.OpCreate, table("x", "id int", "new int"), one, one)), "strict")
		mustCall(t, s, http.MethodPut, "/"+prefix+"x/_settings", `{"index.default_pipeline":"missing"}`)
		checkTableError(t, put(t, k, at(3, record.OpCreate, table("x", "id int"), one)), "pipeline")
		checkTableError(t, put(t, k, at(3, record.OpCreate, table("a b", "id int"), one)), "in lower case")
		twin := table("x", "id int")
		other := at(3, record.OpCreate, twin, one)
		twin.Database, other.Topic = "auth", "other"
		checkTableError(t, put(t, k, other), tables.Merge)

		mustCall(t, s, http.MethodPost, "/"+prefix+"x/_close", "")
		if err := put(t, k, partial); !connectors.IsRetriable(err) || connectors.Blamed(err) != nil {
			t.Errorf("a closed index: %v, want an error that passes", err)
		}

		if strings.HasSuffix(t.Name(), "elasticsearch") {
			return // the tests' Elasticsearch refuses templates of data streams
		}
		template := "/_index_template/" + prefix + "stream"
		mustCall(t, s, http.MethodPut, template, `{"index_patterns":["`+prefix+`stream"],"data_stream":{},"priority":500}`)
		defer s.Call(t, http.MethodDelete, template, "", nil)
		defer s.Call(t, http.MethodDelete, "/_data_stream/"+prefix+"stream", "", nil)
		checkTableError(t, put(t, k, at(4, record.OpCreate, table("stream", "id int"), one)), "data streams")
	})
}

// An index's error names the first record of its table, so that the worker can suspend the table there.
func TestSuspendedIndex(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, one := s.Prefix(t), record.Int(1)
	mustCall(t, s, http.MethodPut, "/"+prefix+"x", `{"mappings":{"dynamic":"strict"}}`)
	k := open(t, s, prefix)
	tab, other := table("x", "id int"), at(7, record.OpCreate, table("y", "id int"), one)
	other.Topic = "other"
	batch := []record.Record{at(3, record.OpCreate, tab, one), at(4, record.OpUpdate, tab, one), other}
	err := put(t, k, batch...)
	if b, ok := errors.AsType[*connectors.BlockedError](err); !ok || b.Topic != "t" || b.Offset != 3 {
		t.Errorf("got %#v", err)
	}
}

type memoryNotes map[string]json.RawMessage

func (n memoryNotes) Load(context.Context) (map[string]json.RawMessage, error) {
	return maps.Clone(n), nil
}

func (n memoryNotes) Save(_ context.Context, notes ...connectors.Note) error {
	for _, note := range notes {
		n[note.Name] = note.Value
	}
	return nil
}

// A changed primary key is a finding of each later task, until the index is deleted. A renamed one is not.
func TestChangedKey(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, notes, wide := s.Prefix(t), memoryNotes{}, table("x", "no int", "v int")
	wide.Key = []int{0, 1}
	write := func(tab *record.Table, want bool) {
		t.Helper()
		k, found := open(t, s, prefix), false
		k.keyWatch.tc.Notes = notes
		k.keyWatch.tc.Findings = func(_ string, list []connectors.Finding) { found = len(list) > 0 }
		if mustPut(t, k, at(1, record.OpCreate, tab, record.Int(1), record.Int(2))); found != want {
			t.Errorf("key %v of %s: the task has a finding: %t", tab.Key, tab.Columns[0].Name, found)
		}
	}
	write(table("x", "id int", "v int"), false)
	write(table("x", "no int", "v int"), false)
	write(wide, true)
	write(wide, true)
	mustCall(t, s, http.MethodDelete, "/"+prefix+"x", "")
	write(wide, false)
	write(wide, false)
}

// After a rollover, an alias has each row once. A stored document with line breaks can be completed.
func TestRollover(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix := s.Prefix(t)
		alias, tab, k := prefix+"x", table("x", "id int", "v text", "meta json"), open(t, s, prefix)
		mustCall(t, s, http.MethodPut, "/"+alias+"-000001", `{"aliases":{"`+alias+`":{"is_write_index":true}}}`)
		mustCall(t, s, http.MethodPut, "/"+alias+"/_doc/3", "{\"meta\":{\n\"a\": 1\n}}")
		mustPut(t, k, at(1, record.OpCreate, tab, record.Int(1), text("a"), record.Null()),
			at(2, record.OpCreate, tab, record.Int(2), text("a"), record.Null()))
		mustCall(t, s, http.MethodPost, "/"+alias+"/_rollover", "")
		mustPut(t, k, at(3, record.OpDelete, tab, record.Int(1)),
			at(4, record.OpUpdate, tab, record.Int(2), text("b"), record.Null()),
			at(5, record.OpUpdate, tab, record.Int(3), text("c"), record.Datum{}))
		checkContents(t, s, alias+"-000001", map[string]string{})
		checkContents(t, s, alias+"-000002", map[string]string{
			"2": `{"id":2,"v":"b","meta":null}`, "3": `{"id":3,"v":"c","meta":{"a":1}}`,
		})
	})
}

// A plain key is the document's id, also that of a tombstone.
func TestPlainKeys(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		prefix, tab := s.Prefix(t), &record.Table{Name: "t", Columns: []record.Column{column("v", "text")}}
		var list []record.Record
		for i, key := range []any{"u7", int64(8), "gone"} {
			list = append(list, at(int64(i), record.OpUpdate, tab, text("a")))
			list[i].Key = key
		}
		k := open(t, s, prefix)
		mustPut(t, k, list...)
		mustPut(t, k, record.Record{Topic: "t", Offset: 3, Key: "gone"})
		checkContents(t, s, prefix+"t", map[string]string{"u7": `{"v":"a"}`, "8": `{"v":"a"}`})

		// The tombstone of a change event may have another column as its key.
		mustPut(t, k, at(4, record.OpCreate, table("t", "id int"), record.Int(7)),
			record.Record{Topic: "t", Offset: 5, Key: int64(7)})
		if contents(t, s, prefix+"t")["7"] == "" {
			t.Error("the tombstone has deleted a row that has its own key")
		}
	})
}
