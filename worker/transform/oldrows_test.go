package transform

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/kafka"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
)

// accountChange returns a change of the row (1, "secret", 9) in a stream. Without old, it is a delete.
func accountChange(old, mark string) kafka.Fetched {
	op := `"type":"UPDATE","old":[{` + old + `}]`
	if old+mark == "" {
		op = `"type":"DELETE"`
	}
	m := message("t", `{"id":1}`, `{"database":"shop","table":"t","pkNames":["id"],"data":[{"id":"1","m":"secret",`+
		`"n":"9"}],"mysqlType":{"id":"int","m":"varchar(9)","n":"int"},`+op+`}`)
	m.Unwrapped, m.Headers = true, []kafka.Header{{Key: tableevent.TransactionHeader, Value: []byte("7")}}
	if mark != "" {
		m.Headers = append(m.Headers, kafka.Header{Key: tableevent.ChangedHeader, Value: []byte(mark)})
	}
	return m
}

// oldRowsBehind returns the operation, known old values and changed columns of each result of some steps.
func oldRowsBehind(t *testing.T, m kafka.Fetched, steps ...pipe.Function) string {
	t.Helper()
	return oldRowsIn(t, convert.Config{}, m, steps...)
}

func oldRowsIn(t *testing.T, format convert.Config, m kafka.Fetched, steps ...pipe.Function) string {
	t.Helper()
	messages := []kafka.Fetched{m}
	for _, step := range steps {
		var next []kafka.Fetched
		for i, o := range applyToRows(t, step, messages...) {
			if o.Action == pipe.Fail {
				return o.Reason
			}
			for _, x := range pipe.Made(&messages[i], &o) {
				m.Key, m.Value, m.Draft, m.Headers = x.Key, x.Value, x.Draft, x.Headers
				next = append(next, m)
			}
		}
		messages = next
	}
	codec, _ := change.NewCodec(format)
	var lines []string
	for _, m := range messages {
		m.Encode()
		decoded, err := codec.Decode(&m)
		if err != nil || strings.Contains(string(m.Value), "secret") {
			t.Fatalf("%s: %v", m.Value, err)
		}
		c := &decoded.Changes[0]
		changed, _ := c.Changed()
		lines = append(lines, fmt.Sprintf("%s %s %v", c.Op, c.Old().Row.AppendJSON(nil), changed))
	}
	return strings.ReplaceAll(strings.Join(lines, "; "), `"`, "")
}

func TestMappingsTransformOldRows(t *testing.T) {
	t.Parallel()
	const raised, stamp = `"n":"1"`, `row.with({"at": transaction})`
	for _, c := range [][4]string{ // the mapping before a mask, old, the header, the result
		{`row`, raised, ``, `update {id:1,m:*,n:1} [n]`},
		{`row`, `"m":"secret2"`, ``, `update {id:1,m:*,n:9} []`},
		{`row`, `"n":null`, ``, `update {id:1,m:*,n:null} [n]`},
		{`row`, ``, ``, `delete {id:1,m:*,n:9} []`},
		{`row`, ``, `*`, `update {} [id m n]`},
		{`row`, `"id":"2","n":"1"`, ``, `delete {id:2,m:*,n:1} []; insert {} [id m n]`},
		{`row`, `"id":"2"`, `*`, `delete {id:2} []; insert {} [id m n]`},
		{`row.rename("n", "k")`, raised, ``, `update {id:1,m:*,k:1} [k]`},
		{`row.with({"k": row.n > 5 ? null : dyn("low")})`, raised, ``, `update {id:1,m:*,n:1,k:low} [n k]`},
		{`row.with({"k": 9 / row.n})`, `"n":"0"`, ``, `update {id:1,m:*} [n k]`},
		{`row.n > 5`, raised, ``, `insert {} [id m n]`},
		{`row.n < 5`, raised, ``, `delete {id:1,m:*,n:1} []`},
		{`row.n < 0`, raised, ``, ``},
		{`row.n < 0`, ``, ``, ``},
		{`row.n < 0`, ``, `*`, `delete {id:1} []`},
		{`op == "delete" || row.n < 0`, ``, ``, `delete {id:1} []`},
		{`op == "delete" ? row : row.without("n")`, ``, ``, `delete {id:1,m:*} []`},
		{`before.n < row.n`, raised, ``, `update {id:1,m:*,n:1} [n]`},
		{`row.with({"by": context.user})`, raised, ``, `update {id:1,m:*,n:1} [n by]`},
		{`context.user == null ? row : row.change("n", 0)`, raised, ``, `update {id:1,m:*} [n]`},
		{stamp, raised, ``, `update {id:1,m:*,n:1} [n at]`},
		{stamp, ``, ``, `delete {id:1,m:*,n:9} []`},
	} {
		first := rowMapping(t, convert.Config{}, c[0], spec.OldRows, `shop\.t`)
		mask := rowMapping(t, convert.Config{}, `row.change("m", "*")`, spec.OldRows, ".*")
		m := accountChange(c[1], c[2])
		for _, m.Continued = range []bool{false, true} {
			if got := oldRowsBehind(t, m, first, mask); got != c[3] {
				t.Errorf("%q: got %s", c, got)
			}
		}
	}
}

func TestOldRowsInEnvelopes(t *testing.T) {
	t.Parallel()
	plain := accountChange(`"n":"1"`, "")
	decoder, _ := convert.NewDecoder(convert.Config{})
	records, err := decoder.Decode(nil, plain)
	if err != nil {
		t.Fatal(err)
	}
	registry := func() map[string]string {
		return map[string]string{"schema.registry.url": testkit.Registry(t, "", "").URL}
	}
	for _, format := range []convert.Config{
		{Value: convert.Debezium, ValueOptions: map[string]string{"schemas.enable": "true"}},
		{Value: convert.Debezium, ValueOptions: map[string]string{"schemas.enable": "false"}},
		{Value: convert.Avro, ValueOptions: registry()},
		{Value: convert.Protobuf, ValueOptions: registry()},
	} {
		encoder, _ := convert.NewEncoder(format)
		m := plain
		m.Value, _, err = encoder.Value(nil, m.Topic, records[0].Value)
		if err != nil {
			t.Fatal(err)
		}
		for text, want := range map[string]string{
			`row.change("m", "*")`:    `update {id:1,m:*,n:1} [n]`,
			`row.change("m", origin)`: `update {} [m n]`,
		} {
			if got := oldRowsIn(t, format, m, rowMapping(t, format, text, spec.OldRows, ".*")); got != want {
				t.Errorf("%s in %v: got %s, want %s", text, format, got, want)
			}
		}
		mask := rowMapping(t, format, `row.change("m", "*")`, spec.OldRows, ".*")
		if got := oldRowsIn(t, format, m, mask, keepingFunction(t, format)); got != `update {id:1,m:*} [n]` {
			t.Errorf("a function of raw records in %v: got %s", format, got)
		}
	}
}

func TestFunctionsTransformOldRows(t *testing.T) {
	t.Parallel()
	mask := func(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
		c.Row.Replace("m", "*")
		failures := map[string]error{"0": errors.New("no"), "2": millrace.Retry(errors.New("away"))}
		return []millrace.RowChange{c}, failures[fmt.Sprint(c.Row["n"])]
	}
	for deterministic, cases := range map[bool]map[string]string{
		true: {
			`"n":"1","m":"secret2"`: `update {id:1,m:*,n:1} [n]`, ``: `delete {id:1,m:*,n:9} []`,
			`"n":"0"`: `update {} [m n]`, `"n":"2"`: `away`,
		},
		false: {`"n":"2"`: `update {} [m n]`, ``: `delete {id:1} []`},
	} {
		server := &millrace.Server{Function: millrace.Function{Name: "mask", Deterministic: deterministic, OnChange: mask}}
		o := options(t, "")
		o.Command, o.Addresses, o.OldRows = nil, []string{serveAt(t, server)}, ".*"
		f := opened(t, opener(o))
		for old, want := range cases {
			if got := oldRowsBehind(t, accountChange(old, ""), f); got != want {
				t.Errorf("%s, deterministic=%t: got %s, want %s", old, deterministic, got, want)
			}
		}
	}
}

// The plan must refuse exactly the conditions for which a change waits.
func TestUnknownOldValueInConditions(t *testing.T) {
	t.Parallel()
	const selected, skipped, waits = "selected", "skipped", "waits"
	changes := map[string]kafka.Fetched{
		change.Update: changeOfDo("t", "UPDATE", "paid", ""), change.Delete: changeOfDo("t", "DELETE", "", ""),
	}
	for when, want := range map[string][2]string{ // for the update and the delete
		`"do" in changed && row.do == "paid"`:  {waits, skipped},
		`!("do" in changed)`:                   {waits, selected},
		`size(changed) > 0`:                    {waits, skipped},
		`changed.exists(c, c == "do")`:         {waits, skipped},
		`"id" in changed`:                      {skipped, skipped},
		`before.id == 1`:                       {selected, selected},
		`before.do == null`:                    {waits, waits},
		`before.do != row.do`:                  {waits, waits},
		`before != row`:                        {waits, waits},
		`row.id > dyn(null) || before.do > ""`: {waits, waits},
		`row.do != "new"`:                      {selected, waits},
		`op != "delete" && row.do != "new"`:    {selected, skipped},
		`row.do == "new" || op == "delete"`:    {skipped, selected},
		`has(before.do) && "do" in changed`:    {skipped, skipped},
		`before.?do.orValue("") == ""`:         {selected, selected},
		`op in ["insert"] && "do" in changed`:  {skipped, skipped},
		`table == "u" ? before.do > "" : true`: {selected, selected},
	} {
		f := rowMapping(t, convert.Config{}, "", spec.SelectOrigins, "log", spec.SelectWhen, when)
		for i, op := range []string{change.Update, change.Delete} {
			got := behind(t, changes[op], f)
			verdict := map[string]string{"": skipped, op + " t 1": selected}[got]
			if strings.Contains(got, `ALTER TABLE "shop"."t" REPLICA IDENTITY FULL`) {
				verdict = waits
			}
			gap := exprcolumns.Gap{Op: op, Table: "t", IsUnknown: func(name string) bool { return name != "id" }}
			if need := exprcolumns.NeededOld(when, gap); verdict != want[i] || (need != "") != (verdict == waits) {
				t.Errorf("%s, %s: got %q, and the plan needs %q", when, op, got, need)
			}
		}
	}
	f := rowMapping(t, convert.Config{}, "", spec.SelectOrigins, "log")
	hasInOrder(t, results(t, f, accountChange("", "*")), `"unknownOld":["m","n"]}`)
}

func TestDeleteWithoutValuesPassesFilter(t *testing.T) {
	t.Parallel()
	m := accountChange("", "")
	m.Value = []byte(strings.NewReplacer(`"secret"`, "null", `"9"`, "null").Replace(string(m.Value)))
	derive := rowMapping(t, convert.Config{}, `row.with({"large": row.n > 5})`, spec.OldRows, ".*")
	filter := rowMapping(t, convert.Config{}, `row.large == true`, spec.OldRows, ".*")
	if got := oldRowsBehind(t, m, derive, filter); got != `delete {id:1} []` {
		t.Errorf("got %q", got)
	}
}

func TestFailureOnUnknownOldValueIsExplained(t *testing.T) {
	t.Parallel()
	unlogged, logged := accountChange("", "*"), accountChange(`"n":"0"`, "")
	for _, c := range []struct {
		mapping         string
		m               kafka.Fetched
		fails, explains bool
	}{
		{`row.with({"k": 9 / before.n})`, unlogged, true, true},
		{`row.with({"k": has(before.n) ? 9 / before.n : 0})`, unlogged, false, false},
		{`op != "update" || "n" in changed`, unlogged, true, true},
		{`row.n < 0 && "n" in changed`, unlogged, false, false},
		{`row.with({"k": before.id})`, unlogged, false, false},
		{`row.with({"k": 9 / before.n})`, logged, true, false},
		{`row.with({"k": row.n / 0})`, unlogged, true, false},
	} {
		o := applyToRows(t, rowMapping(t, convert.Config{}, c.mapping), c.m)[0]
		if (o.Action == pipe.Fail) != c.fails || strings.Contains(o.Reason, "has(before.n)") != c.explains {
			t.Errorf("%s: %q", c.mapping, o.Reason)
		}
	}
}
