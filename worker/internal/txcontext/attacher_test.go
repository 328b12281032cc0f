package txcontext

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// batchesOf cuts a log into batches. A word is a transaction's digit and then: nothing for a change,
// t for a truncation, s for a row of a snapshot, +x for the context of user x, -x for its rollback.
func batchesOf(log string, size int) (out []*connectors.Batch) {
	words := strings.Fields(log)
	for i, word := range words {
		id, kind := word[:1], word[1:]
		var value any = &record.ChangeEvent{Source: record.Source{TxnID: id, Snapshot: kind == "s"}}
		if kind == "t" {
			value = &connectors.TableEvent{Transaction: id}
		} else if len(kind) == 2 {
			e := &connectors.ContextEvent{Transaction: id, Number: int(kind[1]), Text: []byte(`{"u":"` + kind[1:] + `"}`)}
			if kind[0] == '-' {
				e.Kind = connectors.ContextRevoked
			}
			value = e
		}
		if i%size == 0 {
			out = append(out, &connectors.Batch{})
		}
		b := out[len(out)-1]
		b.Records, b.Within = append(b.Records, record.Record{Value: value}), i+1 < len(words) && words[i+1][:1] == id
	}
	return out
}

// deliver returns the user of each change, or a dot. The source crashes after some released batches.
func deliver(log string, size, limit, crashAfter int) (users string, findings int) {
	var note map[string]any
	committed := 0
	for _, until := range []int{crashAfter, len(log)} {
		a := Attacher{HeldBytesMax: limit, Report: func(connectors.Finding) { findings++ }}
		a.Restore(note)
		a.Add(&connectors.Batch{}) // sources describe their tables first
		var released []*connectors.Batch
		for _, b := range batchesOf(log, size)[committed:] {
			released = append(released, a.Add(b)...)
		}
		for _, b := range released[:min(until, len(released))] {
			for i := range b.Records {
				_, context := transactionOf(&b.Records[i])
				users += cmp.Or(strings.Trim(*context, `{"u:}`), ".")
			}
			for _, n := range b.Notes {
				note = n.Position
			}
			committed++
		}
	}
	return users, findings
}

func TestAnyBatchesAndCrashes(t *testing.T) {
	for log, want := range map[string]string{
		"1+a 1 1 2 3 3 3+b 4 4+c 4 5":   "aa.bbcc.",
		"1+a 2 2 3+b":                   "..",
		"1 1+a 1 1+b 1 1+c 2":           "aab.",
		"1t 1s 1+a 1s 1 2t":             "a..a.",
		"1 1+a 1 1-a 1 1+b 2+c 2 2-c 2": "bbb..",
		"1+a 1 1+b 1 1-b 1":             "aaa",
		"1 1+a 1+a 1-a 1":               "..", // a reconnect repeats the events
	} {
		n := len(strings.Fields(log))
		for size := 1; size <= n; size++ {
			for crash := range n {
				if got, findings := deliver(log, size, HeldBytesMax, crash); got != want || findings > 0 {
					t.Fatalf("%s in batches of %d, crash after %d: %s with %d findings, want %s",
						log, size, crash, got, findings, want)
				}
			}
		}
	}
}

func TestBeyondTheLimit(t *testing.T) {
	for _, c := range []struct {
		log, want string
		reported  bool
	}{
		{"1+a 1 1 1 2 2", "aaa..", false},
		{"1 1 1+a 1 2", "..a.", true},
		{"1+a 1 1-a 1", "a.", true},
	} {
		for crash := range 6 {
			if got, findings := deliver(c.log, 1, 0, crash); got != c.want || findings > 0 != c.reported {
				t.Errorf("%s, crash after %d: %s with %d findings, want %s", c.log, crash, got, findings, c.want)
			}
		}
	}
}

func TestOnlyTheOpenTransactionWaits(t *testing.T) {
	a, batches := Attacher{HeldBytesMax: HeldBytesMax}, batchesOf("1 1 1 2 2 2", 2)
	if ready := append(a.Add(batches[0]), a.Add(batches[1])...); !slices.Equal(ready, batches[:1]) {
		t.Fatalf("%d batches are ready, want the first", len(ready))
	}
	abandoned := &connectors.ContextEvent{Kind: connectors.ContextAbandoned, Transaction: "2"}
	if ready := a.Add(&connectors.Batch{Within: true, Records: []record.Record{{Value: abandoned}}}); len(ready) != 2 {
		t.Fatalf("%d batches of an abandoned transaction are ready, want 2", len(ready))
	}
}

func TestRender(t *testing.T) {
	table := &record.Table{Columns: []record.Column{{Name: "id", Family: record.FamilyInt}, {Name: "Mail"}}}
	row := func(mail record.Datum) connectors.ContextEvent {
		return connectors.ContextEvent{Table: table, Row: record.Row{record.Int(7), mail}}
	}
	text := func(s string) connectors.ContextEvent { return connectors.ContextEvent{Text: []byte(s)} }
	for _, c := range []struct {
		event         connectors.ContextEvent
		exclude, want string
		flaw          *flaw
	}{
		{row(record.Text([]byte("a@b"))), "", `{"Mail":"a@b","id":7}`, nil},
		{row(record.Text([]byte("a@b"))), "mail", `{"id":7}`, nil},
		{row(record.Datum{}), "", `{"_incomplete":true,"id":7}`, unlogged},
		{text("{\"n\": [\n12345678901234567890]}"), "", `{"n":[12345678901234567890]}`, nil},
		{text("alice"), "", `{"_incomplete":true,"text":"alice"}`, noObject},
		{text(`{"mail":"a"`), "mail", `{"_incomplete":true}`, noObject},
		{text(`{"u":"a","b":"` + strings.Repeat("x", bytesMax) + `"}`), "", `{"_incomplete":true,"u":"a"}`, tooLarge},
	} {
		if got, flaw := render(&c.event, strings.Fields(c.exclude)); got != c.want || flaw != c.flaw {
			t.Errorf("got %s, %v; want %s, %v", got, flaw, c.want, c.flaw)
		}
	}
}

func FuzzRender(f *testing.F) {
	for _, seed := range []string{"", "null", "[1]", "{\"a\":\"\xff\"}", strings.Repeat("\x00", bytesMax)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, _ := render(&connectors.ContextEvent{Text: text}, nil)
		isObject := json.Valid([]byte(got)) && got[0] == '{' && utf8.ValidString(got)
		if !isObject || len(got) > bytesMax || strings.ContainsAny(got, "\r\n") {
			t.Fatalf("%q became %q", text, got)
		}
	})
}
