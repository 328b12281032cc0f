package browse

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// Messages of all forms are recognised. Numbers keep their digits, and what is cut says so.
func TestView(t *testing.T) {
	t.Parallel()
	view, err := NewViewer(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	cell := func(s string) *api.Cell { return &api.Cell{Text: s} }
	long := strings.Repeat("x", cellMax+1)
	for _, x := range []struct {
		name, value, format string
		want                []api.RowChange
	}{
		{
			"canal", `{"data":[{"id":"17","v":"new","n":null}],"old":[{"v":"old"}],"database":"shop","table":"t","type":"UPDATE","es":5,"isDdl":false,"pkNames":["id"],"mysqlType":{"id":"bigint","v":"varchar(9)","n":"int"}}`, "canal-json",
			[]api.RowChange{{Op: "update", Table: "shop.t", ChangedUnixMS: 5, Fields: []api.FieldValue{
				{Name: "id", Type: "bigint", Key: true, Before: cell("17"), After: cell("17")},
				{Name: "v", Type: "varchar(9)", Before: cell("old"), After: cell("new"), Changed: true},
				{Name: "n", Type: "int", Before: &api.Cell{Null: true}, After: &api.Cell{Null: true}},
			}}},
		},
		{"json", `{"z":73314510714175488123,"a":{"b":[true,{"c":null}]},"e":{}}`, "json", []api.RowChange{{Fields: []api.FieldValue{
			{Name: "z", Type: "number", After: cell("73314510714175488123")},
			{Name: "a.b[0]", Type: "boolean", After: cell("true")},
			{Name: "a.b[1].c", After: &api.Cell{Null: true}},
			{Name: "e", Type: "object", After: cell("{}")},
		}}}},
		{"text", "plain <b>text</b>", "text", []api.RowChange{{Fields: []api.FieldValue{{
			Name:  "value",
			After: cell("plain <b>text</b>"),
		}}}}},
		{"long", long, "text", []api.RowChange{{Fields: []api.FieldValue{{
			Name:  "value",
			After: &api.Cell{Text: long[:cellMax], Bytes: len(long)},
		}}}}},
		{"bytes", "\x00\xff", "bytes", []api.RowChange{{Fields: []api.FieldValue{{Name: "value", After: cell("0x00ff")}}}}},
	} {
		got := view.View(&kafka.Fetched{Value: []byte(x.value)})
		if diff := cmp.Diff(x.want, got.Rows); diff != "" || got.Format != x.format || got.Error != "" {
			t.Errorf("%s: %s %s\n%s", x.name, got.Format, got.Error, diff)
		}
	}
	envelope := view.View(&kafka.Fetched{Value: []byte(`{"before":{"id":1,"v":"old"},"after":{"id":1,"v":"new"},"source":{"db":"shop","table":"t","connector":"mysql"},"op":"u","ts_ms":5}`)})
	if envelope.Format != "debezium" || len(envelope.Rows) != 1 || envelope.Rows[0].Op != "update" ||
		!envelope.Rows[0].Fields[1].Changed {
		t.Errorf("%+v", envelope)
	}
	if gone := view.View(&kafka.Fetched{Key: []byte("k")}); gone.Format != "null" || !gone.Raw.Null ||
		gone.Key.Text != "k" {
		t.Errorf("%+v", gone)
	}
}

// A key is found in the ways in which people write it, and by the row's primary key whatever the record's key is.
func TestByKey(t *testing.T) {
	t.Parallel()
	view, err := NewViewer(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	const row = `{"data":[{"id":"17","v":"x"}],"old":null,"database":"d","table":"t","type":"INSERT","isDdl":false,"pkNames":["id"],"mysqlType":{"id":"int","v":"text"}}`
	for _, x := range []struct {
		key, value, wanted string
		found              bool
	}{
		{`{"id":17}`, "", "17", true},
		{`{"id":17}`, "", `{"id":17}`, true},
		{`{"id":170}`, "", "17", false},
		{`{"a":17,"b":"x"}`, "", "17,x", true},
		{`{"schema":{"type":"struct"},"payload":{"id":17}}`, "", "17", true},
		{`"17"`, "", "17", true},
		{"17", "", "17", true},
		{"other", row, "17", true},
		{`{"id":"\u0031\u0037"}`, "", "17", true},
		{"\xff\x01", "", "0xff01", true},
		{`{"schema":{},"payload":{ "id": 17 }}`, "", `{"id":17}`, true},
		{"other", strings.Replace(row, `"17"`, ` 17 `, 1), "17", true},
		{"other", strings.Replace(row, `"17"`, `"0017"`, 1), "17", true},
		{"other", strings.Replace(row, `"17"`, `"170"`, 1), "17", false},
		{"other", row, "x", false},
		{"other", "17", "17", false},
	} {
		if got := view.ByKey(x.wanted)(&kafka.Fetched{Key: []byte(x.key), Value: []byte(x.value)}); got != x.found {
			t.Errorf("%s %s is found by %s: %v", x.key, x.value, x.wanted, got)
		}
	}
}

// A search does not decode records that have the key's digits only in times and other numbers.
func TestByKeyDecodesLittle(t *testing.T) { //nolint:paralleltest // it counts allocations
	view, err := NewViewer(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	m := &kafka.Fetched{Key: []byte(`{"id":4}`), Value: []byte(`{"data":[{"id":"4","at":"2026-01-17 17:17:00"}],` +
		`"database":"d","table":"t","type":"INSERT","es":1798224757000,"pkNames":["id"]}`)}
	match := view.ByKey("17")
	if n := testing.AllocsPerRun(10, func() { match(m) }); n > 0 {
		t.Errorf("a record of another key costs %v allocations", n)
	}
}
