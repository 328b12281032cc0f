package searchsink

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A user's alias, settings and mappings survive a rebuild and Clear. A copy gets no alias.
func TestIndexKeepsIdentity(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, ctx := s.Prefix(t), t.Context()
	name, aside := prefix+"x", prefix+"x__old"
	k, tab := open(t, s, prefix, "schema.evolution", "evolve"), table("x", "id int", "shard text")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mustCall(t, s, http.MethodPut, "/_template/"+prefix, `{"index_patterns":["`+name+`*"],"aliases":{"`+prefix+`all":{}}}`)
	defer mustCall(t, s, http.MethodDelete, "/_template/"+prefix, "")
	must(k.editor.Ensure(ctx, name, &record.ChangeEvent{Table: tab}))
	mustPut(t, k, at(0, record.OpCreate, tab, record.Int(1), text("a")),
		at(1, record.OpCreate, tab, record.Int(2), text("b")))
	mustCall(t, s, http.MethodPost, "/"+name+"/_close", "")
	mustCall(t, s, http.MethodPut, "/"+name+"/_settings",
		`{"max_result_window":12345,"analysis":{"analyzer":{"mine":{"type":"standard"}}}}`)
	mustCall(t, s, http.MethodPost, "/"+name+"/_open", "")
	mustCall(t, s, http.MethodPut, "/"+name+"/_mapping", `{"date_detection":false,"properties":{
		"number":{"type":"alias","path":"id"},"note":{"type":"text","analyzer":"mine"}}}`)
	mustCall(t, s, http.MethodPut, "/"+name+"/_alias/"+prefix+"view", `{"filter":{"term":{"shard":"a"}}}`)

	must(k.editor.RenameColumn(ctx, name, "id", "no"))
	must(k.editor.CopyRows(ctx, name, aside, follow.Shard{}))
	must(k.editor.CopyRows(ctx, name, aside, follow.Shard{Column: "shard", Value: "b"}))
	must(k.editor.Clear(ctx, name))
	tab = table("x", "no int", "shard text")
	if lost, err := k.editor.Convert(ctx, name, follow.Conversion{Table: tab, Rekey: true}); lost || err != nil {
		t.Fatalf("the key of an empty index: lost %t, %v", lost, err)
	}
	mustPut(t, k, at(3, record.OpCreate, tab, record.Int(1), text("a")))

	checkContents(t, s, aside, map[string]string{"2": `{"no":2,"shard":"b"}`})
	for _, index := range []string{name, prefix + "all", prefix + "view"} {
		checkContents(t, s, index, map[string]string{"1": `{"no":1,"shard":"a"}`})
	}
	var got json.RawMessage
	s.Call(t, http.MethodGet, "/"+name, "", &got)
	for _, part := range []string{"12345", `"date_detection":false`, `"path":"no"`, `"analyzer":"mine"`, `"filter"`} {
		if !strings.Contains(string(got), part) {
			t.Errorf("the index lacks %s: %s", part, got)
		}
	}
}

// Moved documents win against the cleared ones, and lose against later changes.
func TestMoveRows(t *testing.T) {
	s := testkit.Search(t, "opensearch")
	prefix, ctx := s.Prefix(t), t.Context()
	k, tab, next := open(t, s, prefix), table("x", "id int", "v text"), table("next", "id int", "v text")
	row := func(offset int64, tab *record.Table, id int64, v string) record.Record {
		return at(offset, record.OpCreate, tab, record.Int(id), text(v))
	}
	mustPut(t, k, row(0, next, 1, "moved"), row(1, next, 2, "moved"), row(2, tab, 1, "old"))
	k.editor.event = &record.Record{Topic: "t", Offset: 3}
	for range 2 {
		err := errors.Join(k.editor.Clear(ctx, prefix+"x"), k.editor.MoveRows(ctx, prefix+"next", prefix+"x"))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := k.editor.Fill(ctx, prefix+"x", &record.Column{Name: "id"}, follow.Shard{}); err != nil {
		t.Fatal(err)
	}
	mustPut(t, k, row(4, tab, 2, "later"))
	checkContents(t, s, prefix+"x", map[string]string{"1": `{"id":null,"v":"moved"}`, "2": `{"id":2,"v":"later"}`})
}
