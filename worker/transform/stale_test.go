package transform

import (
	"context"
	"fmt"
	"strings"
	"testing"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
)

// changeOfDo returns a change of the row 1 in a stream. Each of do and old is the value of that
// column, or empty if the source has not logged it.
func changeOfDo(table, op, do, old string) kafka.Fetched {
	rows, mark := fmt.Sprintf(`"data":[{"id":"1","do":%q}]`, do), ""
	switch {
	case do == "":
		rows, mark = `"data":[{"id":"1"}]`, "*"
	case op == "UPDATE" && old == "":
		rows, mark = rows+`,"old":[{}]`, "*"
	case op == "UPDATE":
		rows += fmt.Sprintf(`,"old":[{"do":%q}]`, old)
	}
	m := message(table, `{"id":1}`, fmt.Sprintf(`{"database":"shop","table":%q,"pkNames":["id"],"type":%q,`+
		`"mysqlType":{"id":"int","do":"varchar(9)"},%s}`, table, op, rows))
	m.Unwrapped, m.Headers = true, []kafka.Header{{Key: tableevent.TransactionHeader, Value: []byte("7")}}
	if mark != "" {
		m.Headers = append(m.Headers, kafka.Header{Key: tableevent.ChangedHeader, Value: []byte(mark)})
	}
	return m
}

// behind returns the operation, table and key of each result of some steps, or the failure.
func behind(t *testing.T, m kafka.Fetched, steps ...pipe.Function) string {
	t.Helper()
	messages := []kafka.Fetched{m}
	for _, step := range steps {
		var next []kafka.Fetched
		for i, o := range applyToRows(t, step, messages...) {
			if o.Action == pipe.Fail {
				return "failed: " + o.Reason
			}
			for _, x := range pipe.Made(&messages[i], &o) {
				m.Key, m.Value, m.Draft, m.Headers = x.Key, x.Value, x.Draft, x.Headers
				next = append(next, m)
			}
		}
		messages = next
	}
	codec, _ := change.NewCodec(convert.Config{})
	var lines []string
	for _, m := range messages {
		decoded, err := codec.Decode(&m)
		if err != nil {
			t.Fatalf("%s: %v", m.Value, err)
		}
		for _, c := range decoded.Changes {
			lines = append(lines, c.Op+" "+c.Table.Name+" "+c.Row.KeyText(c.Key))
		}
	}
	return strings.Join(lines, "; ")
}

func goFunction(t *testing.T, f millrace.Function, oldRows string) pipe.Function {
	f.Name = "f"
	o := options(t, "")
	o.Command, o.Addresses, o.OldRows = nil, []string{serveAt(t, &millrace.Server{Function: f})}, oldRows
	return opened(t, opener(o))
}

// checkDrops needs a handler that drops, ignores or asks for a change of table filtered, as its
// column do says.
func checkDrops(t *testing.T, f pipe.Function) {
	events := rowMapping(t, convert.Config{}, "", spec.SelectOrigins, "log")
	for _, c := range [][5]string{ // the change, and what a copy and a target of events get
		{"INSERT", "drop", "", "", ""},
		{"UPDATE", "drop", "x", "delete filtered 1", ""},
		{"UPDATE", "drop", "", "delete filtered 1", ""},
		{"UPDATE", "ignore", "x", "", ""},
		{"UPDATE", "ask-do", "x", "update filtered 1", "update filtered 1"},
		{"UPDATE", "ask-id", "", "", ""},
	} {
		m := changeOfDo("filtered", c[0], c[1], c[2])
		if copied, sent := behind(t, m, f), behind(t, m, f, events); copied != c[3] || sent != c[4] {
			t.Errorf("%q: a copy gets %q, and a target of events %q", c, copied, sent)
		}
	}
	for _, do := range []string{"ask-do", "list"} {
		hasInOrder(t, behind(t, changeOfDo("filtered", "UPDATE", do, ""), f),
			"failed: ", "whether column do has changed", `ALTER TABLE "shop"."filtered" REPLICA IDENTITY FULL`)
	}
}

// filterByDo is the Go handler of checkDrops.
func filterByDo(c millrace.RowChange) ([]millrace.RowChange, error) {
	do, _ := c.Row["do"].(string)
	column, asks := strings.CutPrefix(do, "ask-")
	if do == "drop" {
		return nil, nil
	}
	if do == "list" {
		_, err := c.Changed.All()
		return c.Ignore(), err
	}
	if !asks {
		return c.Ignore(), nil
	}
	if hasChanged, err := c.Changed.Has(column); !hasChanged {
		return c.Ignore(), err
	}
	return []millrace.RowChange{c}, nil
}

// place returns a row in the tables that its column do lists. A number moves it to that key.
func place(_ context.Context, c millrace.RowChange) (out []millrace.RowChange, _ error) {
	do, _ := c.Row["do"].(string)
	if do == "ignore" {
		return c.Ignore(), nil
	}
	for name := range strings.FieldsSeq(strings.TrimPrefix(do, "none")) {
		x := c
		x.Table, x.Row = name, millrace.Values{"id": c.Row["id"], "do": do}
		if id := int64(name[0] - '0'); id <= 9 {
			x.Table, x.Row["id"] = c.Table, id
		}
		out = append(out, x)
	}
	return out, nil
}

// keepVersions passes a change, and appends its row to the table versions.
func keepVersions(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	entry := c
	entry.Op, entry.Table, entry.Key = millrace.Insert, "versions", []string{"id", "do"}
	return []millrace.RowChange{c, entry}, nil
}

// hideKey passes the rows whose column do is yes, and all deletes, under another key.
func hideKey(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	if c.Op != millrace.Delete && c.Row["do"] != "yes" {
		return nil, nil
	}
	c.Row["id"] = 100 + c.Row["id"].(int64)
	return []millrace.RowChange{c}, nil
}

func TestFunctionLeavesNoStaleRow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		f millrace.Function
		// story has the changes of one row, each with the results that it must have.
		story [][4]string
	}{
		"router": {millrace.Function{OnChange: place}, [][4]string{
			{"INSERT", "eu", "", "insert eu 1"},
			{"UPDATE", "us", "", "delete eu 1; update us 1"},
			{"UPDATE", "ignore", "", ""},
			{"UPDATE", "none", "", "delete eu 1; delete us 1"},
			{"DELETE", "", "", "delete eu 1; delete us 1"},
			{"DELETE", "none", "", ""},
		}},
		"several rows": {millrace.Function{OnChange: place}, [][4]string{
			{"INSERT", "t vip", "", "insert t 1; insert vip 1"},
			{"UPDATE", "t", "t vip", "delete vip 1; update t 1"},
		}},
		"table without results": {millrace.Function{OnChange: place}, [][4]string{
			{"INSERT", "none", "", ""}, {"UPDATE", "none", "", ""}, {"DELETE", "", "", ""},
		}},
		"computed keys": {millrace.Function{OnChange: place, Deterministic: true}, [][4]string{
			{"INSERT", "5 6", "", "insert t 5; insert t 6"},
			{"UPDATE", "6 7", "5 6", "delete t 5; update t 6; update t 7"},
			{"UPDATE", "none", "6 7", "delete t 6; delete t 7"},
			{"UPDATE", "none", "", "failed: the step changes this table's key"},
		}},
		"appended versions": {millrace.Function{OnChange: keepVersions, Deterministic: true}, [][4]string{
			{"INSERT", "a", "", "insert t 1; insert versions 1,a"},
			{"UPDATE", "b", "a", "update t 1; insert versions 1,b"},
		}},
		"masked key": {millrace.Function{OnChange: hideKey, Deterministic: true}, [][4]string{
			{"INSERT", "yes", "", "insert t 101"},
			{"UPDATE", "yes", "", "update t 101"},
			{"UPDATE", "no", "", "delete t 101"},
			{"UPDATE", "no", "yes", "delete t 101"},
		}},
		"masked key without further calls": {millrace.Function{OnChange: hideKey}, [][4]string{
			{"INSERT", "yes", "", "insert t 101"},
			{"UPDATE", "no", "yes", "failed: the step changes this table's key"},
		}},
	} {
		c.f.Deletes = true
		f := goFunction(t, c.f, "")
		for _, step := range c.story {
			got := behind(t, changeOfDo("t", step[0], step[1], step[2]), f)
			if got != step[3] && (!strings.HasPrefix(step[3], "failed") || !strings.HasPrefix(got, step[3])) {
				t.Errorf("%s, %q: got %q", name, step, got)
			}
		}
	}
}

func TestHandlerOfRecordsLeavesNoStaleRow(t *testing.T) {
	t.Parallel()
	f := goFunction(t, millrace.Function{Handle: func(_ context.Context, r millrace.Record) ([]millrace.Record, error) {
		switch text := string(r.Value); {
		case strings.Contains(text, "ignore"):
			return r.Ignore(), nil
		case strings.Contains(text, "yes"):
			return []millrace.Record{r}, nil
		}
		return nil, nil
	}}, "")
	for _, c := range [][4]string{
		{"t", "INSERT", "yes", "insert t 1"},
		{"t", "UPDATE", "ignore", ""},
		{"t", "UPDATE", "no", "delete t 1"},
		{"t", "DELETE", "", "delete t 1"},
		{"never", "UPDATE", "no", ""},
	} {
		if got := behind(t, changeOfDo(c[0], c[1], c[2], ""), f); got != c[3] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}

func TestMappingDropsRowsOrChanges(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`row.do == "yes"`:                   "delete t 1",
		`op == "delete" || row.do == "yes"`: "delete t 1",
		`op != "update" || "id" in changed`: "",
		`op == "insert"`:                    "",

		`op == "delete" || row.do == "yes" ? row.change("id", row.id + 100) : drop`: "delete t 101",
	} {
		f := rowMapping(t, convert.Config{}, text)
		behind(t, changeOfDo("t", "INSERT", "yes", ""), f)
		for _, old := range []string{"yes", ""} {
			if got := behind(t, changeOfDo("t", "UPDATE", "no", old), f); got != want {
				t.Errorf("%s, old value %q: got %q", text, old, got)
			}
		}
	}
}

func TestPlacesOutliveTaskAndVersion(t *testing.T) {
	t.Parallel()
	codec, _ := change.NewCodec(convert.Config{})
	m := changeOfDo("t", "INSERT", "x", "")
	decoded, err := codec.Decode(&m)
	if err != nil {
		t.Fatal(err)
	}
	c, moved := &decoded.Changes[0], decoded.Changes[0].Unchanged()
	moved.Table = "other"
	var first, restarted, deployed change.Places
	first.Learn(c, []change.Output{{Result: c.Unchanged()}, {Result: moved}})
	err = first.Save(func(notes []change.PlaceNote) error {
		restarted.Restore(notes[0], true)
		deployed.Restore(notes[0], false)
		return nil
	})
	got := fmt.Sprint(restarted.Of(c), deployed.Of(c), err)
	if got != "[{ t false} { other false}] [{ t false}] <nil>" {
		t.Errorf("got %s", got)
	}
}

// A function that cannot compute old values still tells which of the columns that it passes have
// changed.
func TestChangedColumnsBehindOpaqueFunction(t *testing.T) {
	t.Parallel()
	pass := goFunction(t, millrace.Function{OnChange: func(_ context.Context, c millrace.RowChange,
	) ([]millrace.RowChange, error) {
		c.Row["score"] = 5
		return []millrace.RowChange{c}, nil
	}}, ".*")
	mask := rowMapping(t, convert.Config{}, `row.with({"k": 1})`, spec.OldRows, ".*")
	for when, want := range map[string]string{
		`"do" in changed`: "update t 1", `"score" in changed`: "failed", `before.do == "a"`: "failed",
	} {
		events := rowMapping(t, convert.Config{}, "", spec.SelectOrigins, "log", spec.SelectWhen, when)
		for _, steps := range [][]pipe.Function{{pass, events}, {pass, mask, events}} {
			if got := behind(t, changeOfDo("t", "UPDATE", "b", "a"), steps...); !strings.HasPrefix(got, want) {
				t.Errorf("%s behind %d steps: got %q", when, len(steps)-1, got)
			}
		}
	}
}

func TestSDKsDropIgnoreAndAsk(t *testing.T) {
	t.Parallel()
	t.Run("go", func(t *testing.T) { checkDrops(t, goFunction(t, goChanges(), "")) })
	for language, program := range map[string]string{"python": "changes.py", "node": "changes.mjs"} {
		t.Run(language, func(t *testing.T) { checkDrops(t, opened(t, opener(interpreted(t, language, program)))) })
	}
}
