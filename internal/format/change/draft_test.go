package change

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// A draft copies no unchanged value, and must still outlast the codec's memory and the handler's.
func TestDraftOutlastsItsCall(t *testing.T) {
	m := canalUpdate(`{"b":"old"}`)
	codec, _ := decodeOne(t, m)
	encode := func(value []byte, asDraft bool) func() []byte {
		defer codec.Recycle()
		m.Continued = asDraft
		decoded, err := codec.Decode(m)
		if err != nil {
			t.Fatal(err)
		}
		c := &decoded.Changes[0]
		r := c.Unchanged()
		added := &Field{Name: "n", Type: Text, Value: c.Row[0].Value}
		r.Row = Row{c.Row[0], {Name: "a", Type: Text, Value: value}, c.Row[2], added}
		r.Old = Old{Row: Row{c.Before[0], {Name: "a", Type: Text, Value: value[1:]}, c.Before[2]}}
		made, err := codec.Encode(m, c, r, "t")
		if err != nil || (made.Draft != nil) != asDraft {
			t.Fatalf("the draft is %v: %v", made.Draft, err)
		}
		return func() []byte {
			made.Encode()
			before, _, _ := bytes.Cut(made.Value, []byte(`"es"`))
			_, after, _ := bytes.Cut(made.Value, []byte(`"isDdl"`)) // the message's id lies between them
			return append(before, after...)
		}
	}
	want, value := encode([]byte("masked"), false)(), []byte("masked")
	draft := encode(value, true)
	copy(value, "reused")
	m = canalUpdate(`{"b":"other"}`)
	m.Value = bytes.Replace(m.Value, []byte(`"id":"1"`), []byte(`"id":"2"`), 1)
	encode([]byte("later"), true)
	encode([]byte("later"), false)
	if got := draft(); !bytes.Equal(got, want) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestOldRowIsThatOfOld(t *testing.T) {
	for _, old := range []string{`{}`, `{"a":"w"}`} {
		for _, changed := range []string{"*", "[]", `["a"]`, "damaged"} {
			_, c := decodeOne(t, canalUpdate(old, tableevent.ChangedHeader, changed))
			if got, want := c.OldRow(), c.Old().Row; !reflect.DeepEqual(got, want) {
				t.Errorf("old %s, changed %s: got %v, want %v", old, changed, got, want)
			}
		}
	}
}

// A mask of such a column must not leave its value in the message's key.
func TestColumnOfMessageKeyCountsAsKey(t *testing.T) {
	for key, want := range map[string]string{
		`{"id":1}`: "", `{"id":1,"a":"x"}`: "a", ` { "a" : "x" } `: "a", `{"a":1.5}`: "a",
	} {
		m := canalUpdate(`{}`)
		m.Key = []byte(key)
		codec, _ := decodeOne(t, m)
		decoded, _ := codec.Decode(m) // the decoder now knows the shape
		c := &decoded.Changes[0]
		r := c.Unchanged()
		r.Row = Row{c.Row[0], {Name: "a", Type: Text, Value: []byte("***")}, c.Row[2]}
		if got := c.ChangedKey(&r); got != want {
			t.Errorf("key %s: got %q, want %q", key, got, want)
		}
	}
}

// randomMessage returns the draft of one to three random changes of a table.
func randomMessage(rnd *rand.Rand, encoder *convert.Encoder, table *record.Table) *kafka.Fetched {
	texts := []string{"", "a", "1.50", "-2.5", "é\n", "\xff", "2026-01-02 03:04:05"}
	row := func() (row record.Row) {
		for _, c := range table.Columns {
			usual := record.Text([]byte(texts[rnd.IntN(len(texts))]))
			switch c.Family {
			case record.FamilyInt, record.FamilyTimestamp:
				usual = record.Int(rnd.Int64N(3) * 1_700_000_000)
			case record.FamilyDouble:
				usual = record.Float64(float64(rnd.IntN(3)) / 3)
			case record.FamilyDecimal:
				usual = record.Text([]byte([]string{"1.50", "-2.5", "3"}[rnd.IntN(3)]))
			default:
			}
			row = append(row, []record.Datum{usual, usual, usual, usual, record.Null(), {}}[rnd.IntN(6)])
		}
		return row
	}
	op := []record.Op{record.OpRead, record.OpCreate, record.OpUpdate, record.OpUpdate, record.OpDelete}[rnd.IntN(5)]
	rows := convert.Rows{Table: table, Op: op, Source: &record.Source{TimeMS: 7, GTID: "g:1"}}
	for range 1 + rnd.IntN(3) {
		x := convert.Images{Row: row()}
		if op == record.OpUpdate && rnd.IntN(3) > 0 {
			x.Before = row()
		}
		rows.Images = append(rows.Images, x)
	}
	m := &kafka.Fetched{Draft: encoder.DraftRows(rows), Unwrapped: true}
	m.Key = [][]byte{nil, []byte(`{"id":1}`), []byte(`{"id":1,"note":"a"}`), []byte(`{"id":1.5}`)}[rnd.IntN(4)]
	if changed := []string{"", "*", "[]", `["note"]`}[rnd.IntN(4)]; op == record.OpRead {
		m.Headers = []kafka.Header{{Key: tableevent.SnapshotHeader, Value: []byte("true")}}
	} else if changed != "" {
		m.Headers = []kafka.Header{{Key: tableevent.ChangedHeader, Value: []byte(changed)}}
	}
	return m
}

// describeStep returns all that a handler sees of a message, and the messages of its unchanged results.
func describeStep(codec *Codec, decode func(*kafka.Fetched) (Message, error), m *kafka.Fetched) (lines []string) {
	defer codec.Recycle()
	decoded, err := decode(m)
	for i := range decoded.Changes {
		c := &decoded.Changes[i]
		changed, known := c.Changed()
		r := c.Unchanged()
		r.Old = c.Old()
		made, err := codec.Encode(m, c, r, "t")
		made.Encode()
		lines = append(lines, fmt.Sprint(c.Op, c.Index, c.Key, c.Row, c.Before, c.Source, c.OldRow(), changed, known),
			fmt.Sprintf("%s %s %s %v", made.Key, made.Value, made.Headers, err))
	}
	return append(lines, fmt.Sprint(err))
}

func TestDraftGivesTheChangesOfItsBytes(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	rnd := rand.New(rand.NewPCG(seed, 0))
	encoder, _ := convert.NewEncoder(convert.Config{})
	ofDrafts, _ := NewCodec(convert.Config{})
	ofBytes, _ := NewCodec(convert.Config{})
	ofRecords, _ := NewCodec(convert.Config{})
	columns := []record.Column{
		Column("id", "int"), Column("note", "text"), Column("price", "decimal(8,2)"), Column("ratio", "double"),
		Column("at", "timestamp(3)"), Column("local", "datetime"),
	}
	tables := []*record.Table{
		{Database: "d", Name: "keyed", Columns: columns, Key: []int{0}}, {Database: "d", Name: "keyless", Columns: columns},
	}
	const messages = 2000
	direct := 0
	for range messages {
		m := randomMessage(rnd, encoder, tables[rnd.IntN(len(tables))])
		encoded := *m
		encoded.Encode()
		if _, _, ok := ofDrafts.decoder.ReadRows(m); ok {
			direct++
		}
		m.Continued = true
		want := describeStep(ofRecords, ofRecords.decodeRecords, &encoded)
		for codec, in := range map[*Codec]*kafka.Fetched{ofBytes: &encoded, ofDrafts: m} {
			if diff := cmp.Diff(want, describeStep(codec, codec.Decode, in)); diff != "" {
				t.Fatalf("seed %d, draft %t, %s:\n%s", seed, in == m, encoded.Value, diff)
			}
		}
		if now := m.Draft.Append(nil); !bytes.Equal(now, encoded.Value) {
			t.Fatalf("seed %d: the step has changed its input %s to %s", seed, encoded.Value, now)
		}
	}
	if direct < messages/2 {
		t.Errorf("seed %d: only %d drafts were read without their bytes", seed, direct)
	}
}
