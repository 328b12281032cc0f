package postgrescdc

import (
	"bytes"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// FuzzMessage: whatever bytes the log brings, decoding them ends with a row or an error, without a panic and without more memory than they have.
func FuzzMessage(f *testing.F) {
	row := "\x00\x00\x00\x07N\x00\x03t\x00\x00\x00\x0212nut\x00\x00\x00\x01t"
	f.Add(byte('I'), []byte(row))
	f.Add(byte('U'), []byte("\x00\x00\x00\x07O\x00\x01n"+row[4:]))
	f.Add(byte('D'), []byte("\x00\x00\x00\x07K\x00\x03t\x00\x00\x00\x0212nn"))
	f.Add(byte('R'), []byte("\x00\x00\x00\x07public\x00t\x00d\x00\x01\x01id\x00\x00\x00\x00\x17\xff\xff\xff\xff"))
	f.Add(byte('T'), []byte("\x00\x00\x00\x01\x00\x00\x00\x00\x07"))
	f.Add(byte('B'), bytes.Repeat([]byte{1}, 20))
	f.Add(byte('C'), bytes.Repeat([]byte{0}, 25))
	for _, decl := range []string{"integer", "boolean", "bytea"} {
		sample.columns = append(sample.columns, column{col: record.ParsePostgresType(decl), out: len(sample.columns)})
	}
	sample.table = &record.Table{Columns: make([]record.Column, len(sample.columns))}
	f.Fuzz(func(t *testing.T, kind byte, data []byte) {
		switch kind {
		case 'B':
			_, _ = parseBegin(data)
		case 'C':
			_, _ = parseCommit(data)
		case 'R':
			m, err := parseRelation(data)
			if err == nil && 8*len(m.columns) > len(data) {
				t.Errorf("%d columns of %d bytes", len(m.columns), len(data))
			}
		case 'T':
			m, err := parseTruncate(data)
			if err == nil && 4*len(m.relations) > len(data) {
				t.Errorf("%d tables of %d bytes", len(m.relations), len(data))
			}
		default:
			var m rowMsg
			if parseRow(kind, data, &m) != nil {
				return
			}
			b := cdc.NewBatch()
			defer b.Release()
			if len(m.new) == len(sample.columns) {
				_, _ = sample.decode(m.new, nil, false, b)
			}
			if len(m.old) == len(sample.columns) {
				_, _ = sample.decode(m.old, m.new, true, b)
			}
		}
	})
}

var sample = &shape{}

// FuzzDatum: any text of any type makes a value or an error.
func FuzzDatum(f *testing.F) {
	decls := []string{
		"boolean", "bigint", "real", "double precision", "numeric", "numeric(5,2)", "money", "bit(5)", "bytea", "timestamp with time zone", "hstore", "integer[]", "text[]", "interval",
	}
	for i, text := range []string{"t", "12", "NaN", "-Infinity", "1.5", "0.10", "-$1,234.50", "01010", `\x00ff`, "2024-02-29 10:11:12.5+00", `"a"=>"1", "b"=>NULL`, "{1,NULL,3}", `{"a,b","\"q\"",{x}}`, "P1Y2M3DT4H5M6.78S"} {
		f.Add(i, text)
	}
	f.Fuzz(func(t *testing.T, i int, text string) {
		c := record.ParsePostgresType(decls[uint(i)%uint(len(decls))])
		taken := 0
		_, _ = record.PostgresDatum(&c, []byte(text), func(n int) []byte { taken += n; return make([]byte, n) })
		if taken > 6*len(text)+16 {
			t.Errorf("%d bytes for %d", taken, len(text))
		}
		items := 0
		_ = record.PostgresArray([]byte(text), func([]byte, bool, bool) error { items++; return nil })
		if items > len(text) {
			t.Errorf("%d items of %d bytes", items, len(text))
		}
	})
}

// TestParseErrors: what is cut off or left over is an error, with the same words for all messages.
func TestParseErrors(t *testing.T) {
	t.Parallel()
	var m rowMsg
	for what, err := range map[string]error{
		"begin":    second(parseBegin([]byte{1, 2})),
		"commit":   second(parseCommit(make([]byte, 26))),
		"relation": second(parseRelation([]byte("\x00\x00\x00\x07public"))),
		"truncate": second(parseTruncate([]byte("\xff\xff\xff\xff\x00"))),
		"length":   parseRow('I', []byte("\x00\x00\x00\x07N\x00\x01t\xff\xff\xff\xff"), &m),
		"kind":     parseRow('I', []byte("\x00\x00\x00\x07N\x00\x01z"), &m),
		"old":      parseRow('I', []byte("\x00\x00\x00\x07K\x00\x00N\x00\x00"), &m),
		"new":      parseRow('D', []byte("\x00\x00\x00\x07N\x00\x00"), &m),
	} {
		if err == nil {
			t.Errorf("%s: no error", what)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// TestKeyOfThen: a change from before the primary key was another one has the key of then; its deletes name no other column.
func TestKeyOfThen(t *testing.T) {
	t.Parallel()
	all, err := filters.Parse("{}")
	if err != nil {
		t.Fatal(err)
	}
	m := &relationMsg{schema: "s", name: "t", identity: 'd', columns: []relationColumn{{name: "a", key: true}, {name: "b", key: true}, {name: "c"}}}
	for _, c := range []struct{ now, want []string }{{[]string{"b", "a"}, []string{"b", "a"}}, {[]string{"c"}, []string{"a", "b"}}, {nil, []string{"a", "b"}}} {
		columns := []record.Column{{Name: "a"}, {Name: "b"}, {Name: "c"}}
		sh := &shape{id: tableID{"s", "t"}}
		cat := &catalogTable{key: c.now}
		if err := (&schema{set: &settings{filter: filter{all}}}).build(sh, cat, columns, m); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, k := range sh.table.Key {
			got = append(got, sh.table.Columns[k].Name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("with %v now: %v", c.now, got)
		}
	}
}

// TestVisibility: a transaction is visible when it is before the snapshot's end and does not run, also one from billions of transactions ago.
func TestVisibility(t *testing.T) {
	t.Parallel()
	v, err := parseVisibility("8589934600:8589934610:8589934602,8589934605") // 2^33 + 8, 18, 10, 13
	if err != nil {
		t.Fatal(err)
	}
	for xid, want := range map[uint32]bool{9: true, 10: false, 11: true, 13: false, 17: true, 18: false, 30: false, 1 << 31: true, 1<<31 + 100: true, 1<<32 - 5: true} {
		if got := v.sees([]uint32{11, xid}); got != want {
			t.Errorf("%d: %v", xid, got)
		}
	}
}

// FuzzOffset: an offset that is read is written again as it was.
func FuzzOffset(f *testing.F) {
	connectortest.FuzzOffset(f, func(offset map[string]any) (map[string]any, error) {
		p, err := decodePosition(offset)
		if err != nil {
			return nil, err
		}
		return p.encode(), nil
	},
		`{"lsn_commit":5,"lsn":5,"lsn_proc":5,"ts_usec":7,"system_id":"7","timeline":1,"millrace_last":6,"txId":9}`,
		`{"lsn_commit":5,"lsn":8,"lsn_proc":8,"lsn_events_processed":2,"millrace_txn":9,"system_id":"7","ts_usec":7}`,
		`{"lsn_commit":5,"lsn":8,"lsn_proc":8,"txId":3,"messageType":"INSERT","ts_usec":7}`,
	)
}
