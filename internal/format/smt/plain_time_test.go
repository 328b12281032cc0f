package smt_test

import (
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// Plain JSON has no schema that says what a number counts. What TimestampConverter makes of it reaches a sink's column
// as a time all the same, through later transforms too.
func TestTimesOfPlainJSON(t *testing.T) {
	t.Parallel()
	const format = ";format=yyyy-MM-dd HH:mm:ss"
	for _, c := range []struct{ settings, then, typ, want string }{
		{"target.type=Timestamp" + format, "", "datetime(3)", "2024-02-29 10:11:12.000000"},
		{"target.type=Date" + format, "", "date", "2024-02-29"},
		{"target.type=Time" + format, "", "time(3)", "10:11:12.000"},
		{"target.type=unix" + format, "", "bigint", "1709201472000"},
		{"target.type=Timestamp" + format, "type=Flatten$Value", "datetime(3)", "2024-02-29 10:11:12.000000"},
		{"target.type=Timestamp" + format, "type=MaskField$Value;fields=at", "datetime(3)", "1970-01-01 00:00:00.000000"},
		{"target.type=Timestamp" + format, "type=TimestampConverter$Value;field=at;target.type=string;format=yyyy", "longtext", "2024"},
		{"target.type=Date" + format, "type=Cast$Value;spec=at:string", "longtext", "2024-02-29"},
	} {
		value := func() record.Record {
			return record.Record{Topic: "visits", Value: map[string]any{"at": "2024-02-29 10:11:12", "gone": nil}}
		}
		r := value()
		steps := []string{"type=TimestampConverter$Value;field=at;" + c.settings}
		if c.then != "" {
			steps = append(steps, c.then)
		}
		for _, settings := range steps {
			if _, err := chain(t, smt.Options{}, settings).Apply(&r); err != nil {
				t.Fatalf("%s: %v", settings, err)
			}
		}
		if err := (&convert.Folder{Rows: true}).Fold(&r); err != nil {
			t.Fatal(err)
		}
		e := r.Value.(*record.ChangeEvent)
		got := string(e.After[0].B)
		if e.After[0].Kind == record.KindInt {
			got = string(mustJSON(t, e.After[0].Int()))
		}
		if e.Table.Columns[0].Type != c.typ || got != c.want || !e.After[1].IsNull() {
			t.Errorf("%v: %q, a %s; want %q, a %s", steps, got, e.Table.Columns[0].Type, c.want, c.typ)
		}
	}
	// A source's JSON has the number, as with Kafka Connect; so has what a sink passes on as JSON.
	for _, source := range []bool{true, false} {
		r := record.Record{Topic: "visits", Value: map[string]any{"at": "2024-02-29"}}
		const settings = "type=TimestampConverter$Value;field=at;target.type=Timestamp;format=yyyy-MM-dd"
		if _, err := chain(t, smt.Options{Source: source}, settings).Apply(&r); err != nil {
			t.Fatal(err)
		}
		if got := string(mustJSON(t, r.Value)); got != `{"at":1709164800000}` {
			t.Errorf("source %t: %s", source, got)
		}
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
