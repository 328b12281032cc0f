package convert

import (
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/millrace/millrace/connectors/record"
)

// The structs are what a reader makes of the JSON that an Encoder writes, for all types and operations.
func TestUnfoldedAsWritten(t *testing.T) {
	t.Parallel()
	table, rows := allTypes()
	odd := slices.Clone(rows[0])
	odd[1], odd[12], odd[7], odd[8] = record.Int(300), record.Text([]byte("a\xffb")), record.Float32(float32(math.NaN())),
		record.Float64(math.Inf(-1))
	source := record.Source{
		TimeMS: 1700000000123, TimeUS: 1700000000123456, GTID: "g:1", File: "binlog.000001", Pos: 4711, Row: 2, ServerID: 7,
		Thread: 9,
		Query:  "UPDATE \"t\"", CommitPos: 12, XID: 34, TxnID: "g:1", TxnOrder: 3, TxnTableOrder: 2,
	}
	for _, connector := range []string{"", "mysql", "postgresql"} {
		table := *table
		table.Catalog = "cat"
		if connector != "" {
			table.Envelope = &record.Envelope{Connector: connector, Name: "shop", Version: "3.4"}
		}
		for i, c := range []record.ChangeEvent{
			{Op: record.OpCreate, After: rows[0]},
			{Op: record.OpUpdate, Before: rows[1], After: rows[2], Source: source},
			{Op: record.OpRead, After: odd, Source: record.Source{Snapshot: true, TimeMS: 5, GTID: "g:1", Thread: 9}},
			{Op: record.OpRead, After: rows[0], Source: record.Source{Snapshot: true, Incremental: true}},
			{Op: record.OpDelete, Before: rows[0], Source: record.Source{Pos: 5}},
			{Op: record.OpTruncate},
		} {
			c.Table = &table
			u := NewUnfolder()
			u.forConverter = true // without the texts that transforms get for dates
			got, err := u.Value("p.shop.t", &c)
			b, wantErr := u.enc.appendEnvelope(nil, &c, "p.shop.t")
			var want any
			if wantErr == nil {
				want, wantErr = readRaw(u.rows[&table].envelope, b)
			}
			if (err == nil) != (wantErr == nil) {
				t.Errorf("%s %d: %v, but as written %v", connector, i, err, wantErr)
				continue
			}
			if err != nil {
				continue
			}
			g, w := got.(*record.Struct), want.(*record.Struct)
			copy(w.Values[5:], g.Values[5:]) // when each was made
			if diff := cmp.Diff(w, g, cmpopts.EquateNaNs()); diff != "" {
				t.Errorf("%s %d: as written(-) got(+):\n%s", connector, i, diff)
			}
		}
	}
}

// BenchmarkUnfold makes the structs of a change event and its key, as transforms get them, and writes them.
func BenchmarkUnfold(b *testing.B) {
	table, rows := allTypes()
	table.Envelope = &record.Envelope{Connector: "mysql"}
	conf := Config{Key: JSON, Value: JSON}
	e, err := NewEncoder(conf)
	if err != nil {
		b.Fatal(err)
	}
	u := NewUnfolder()
	c := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: rows[0]}
	b.ReportAllocs()
	for b.Loop() {
		v, err := u.Value("p.shop.t", c)
		if err != nil {
			b.Fatal(err)
		}
		k, err := u.Key("p.shop.t", &record.KeyRow{Table: table, Row: rows[0]})
		if err != nil {
			b.Fatal(err)
		}
		_, _, _ = e.Key(nil, "p.shop.t", k)
		_, _, _ = e.Value(nil, "p.shop.t", v)
	}
}
