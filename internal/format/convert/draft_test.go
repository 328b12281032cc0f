package convert

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// compareDraft requires the same bytes and records from the draft of changes as from their encoding.
// It reports whether the decoder has read the draft without encoding it.
func compareDraft(t *testing.T, options map[string]string, changes ...*record.ChangeEvent) (typed bool) {
	t.Helper()
	config := Config{ValueOptions: options}
	drafter, _ := NewEncoder(config)
	encoder, _ := NewEncoder(config)
	decoder, err := NewDecoder(config)
	if err != nil {
		t.Fatal(err)
	}
	var records []record.Record
	for _, c := range changes {
		records = append(records, record.Record{Value: c})
	}
	drafter.Pin(5)
	encoder.Pin(5)
	value, err := encoder.Values(nil, records)
	draft := drafter.Draft(records)
	if draft == nil || err != nil {
		t.Skipf("no draft: %v", err)
	}
	if got := draft.Append(nil); string(got) != string(value) {
		t.Fatalf("the draft gives %s, not %s", got, value)
	}
	_, _ = decoder.Decode(nil, kafka.Fetched{Value: value}) // it learns the shape
	want, errWant := decoder.Decode(nil, kafka.Fetched{Value: value})
	got, errGot := decoder.Decode(nil, kafka.Fetched{Draft: draft})
	if diff := cmp.Diff(want, got); diff != "" || fmt.Sprint(errWant) != fmt.Sprint(errGot) {
		t.Fatalf("%s: %v, want %v\n%s", value, errGot, errWant, diff)
	}
	_, _, typed = decoder.ReadRows(&kafka.Fetched{Draft: draft})
	return typed
}

func TestDraftEqualsBytes(t *testing.T) {
	t.Parallel()
	table, rows := allTypes()
	partial := slices.Clone(rows[0])
	partial[12], partial[14] = record.Datum{}, record.Datum{}
	postgres := &record.ChangeEvent{Op: record.OpCreate, Table: &record.Table{Catalog: "d", Database: "s", Name: "t"}}
	for declaration, text := range map[string]string{
		"integer": "1", "boolean": "t", "numeric": "1.50", "numeric(10,2)": "NaN", "text": "é\n", "bytea": `\x00ff`,
		"timestamp with time zone": "2026-01-02 03:04:05.678901+00", "timestamp(3) with time zone": "infinity",
		"timestamp(0) with time zone": "0044-03-15 12:00:00+00 BC", "integer[]": "{1,2}", "real": "-0", "jsonb": "{}",
	} {
		c := record.ParsePostgresType(declaration)
		d, err := record.PostgresDatum(&c, []byte(text), func(n int) []byte { return make([]byte, n) })
		if c.Name = declaration; err != nil {
			t.Fatal(err)
		}
		postgres.Table.Columns, postgres.After = append(postgres.Table.Columns, c), append(postgres.After, d)
	}
	for _, options := range []map[string]string{nil, {optZone: "Asia/Shanghai", optEnum: "name"}} {
		messages := [][]*record.ChangeEvent{{postgres}}
		for _, row := range append(rows, partial) {
			source := record.Source{TimeMS: 7, GTID: "g:1", Pos: 9}
			update := &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: rows[0], After: row, Source: source}
			back := &record.ChangeEvent{Table: table, Op: record.OpUpdate, Before: row, After: rows[2]}
			read := &record.ChangeEvent{Table: table, Op: record.OpRead, After: row}
			messages = append(messages, []*record.ChangeEvent{update, back}, []*record.ChangeEvent{read, read},
				[]*record.ChangeEvent{{Table: table, Op: record.OpUpdate, After: row}},
				[]*record.ChangeEvent{{Table: table, Op: record.OpDelete, Before: row}})
		}
		for i, changes := range messages {
			if !compareDraft(t, options, changes...) {
				t.Errorf("%v: message %d needs its bytes", options, i)
			}
		}
	}
}

func FuzzDraft(f *testing.F) {
	types := []string{
		"int", "bigint unsigned", "year", "text", "char(2)", "blob", "binary(4)", "decimal(8,3)", "timestamp",
		"timestamp(3)", "timestamp(6)", "double", "float", "json", "bit(8)", "enum('a')", "point", "boolean", "date",
	}
	for i := range types {
		for kind := range 6 {
			f.Add(uint8(i), uint8(kind), int64(1_700_000_000_123_456), []byte("1.5"))
			f.Add(uint8(i), uint8(kind), int64(0), []byte("-12.500"))
			f.Add(uint8(i), uint8(kind), int64(1), []byte("1.\xff00"))
			f.Add(uint8(i), uint8(kind), int64(-1), []byte("\xff\"\x00"))
		}
	}
	f.Fuzz(func(t *testing.T, typ, kind uint8, n int64, b []byte) {
		values := []record.Datum{
			record.Int(n), record.Uint(uint64(n)), record.Text(b), record.Bytes(b), record.Null(),
			record.Float64(math.Float64frombits(uint64(n))),
		}
		table := &record.Table{Database: "d", Name: "t", Columns: []record.Column{column("v", types[int(typ)%len(types)])}}
		row := record.Row{values[int(kind)%len(values)]}
		compareDraft(t, nil, &record.ChangeEvent{Table: table, Op: record.OpCreate, After: row})
	})
}
