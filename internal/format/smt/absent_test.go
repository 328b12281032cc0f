package smt_test

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
)

// A sink's row may lack columns whatever their type, of Canal's messages. Transforms leave them alone, so that they stay as they are in the target.
func TestAbsentThroughSink(t *testing.T) {
	t.Parallel()
	columns := map[string]string{"id": "int", "n": "int", "price": "decimal(9,2)", "at": "datetime", "ts": "timestamp", "place": "geometry", "name": "varchar(9)"}
	src := &record.Table{Database: "shop", Name: "orders", Key: []int{0}}
	for _, name := range []string{"id", "n", "price", "at", "ts", "place", "name"} {
		c := record.ParseMySQLType(columns[name])
		c.Name, c.HasDefault, c.Default = name, name == "n", "7"
		src.Columns = append(src.Columns, c)
	}
	row := make(record.Row, len(src.Columns))
	row[0] = record.Int(1)
	const unwrap = "type=io.debezium.transforms.ExtractNewRecordState"
	for _, settings := range []string{
		"type=Cast$Value;spec=n:string,price:float64,name:int32", "type=MaskField$Value;fields=n,price,name", "type=MaskField$Value;fields=n,name;replacement=9",
		"type=TimestampConverter$Value;field=at;target.type=Timestamp", "type=TimestampConverter$Value;field=ts;target.type=Timestamp;format=yyyy", "type=Flatten$Value",
		"type=InsertField$Value;static.field=x;static.value=y",
	} {
		first, second := chain(t, smt.Options{}, unwrap), chain(t, smt.Options{Fold: (&convert.Folder{Rows: true}).Fold}, settings)
		r := record.Record{Topic: "shop.orders", Value: &record.ChangeEvent{Table: src, Op: record.OpUpdate, Before: row, After: row}}
		for _, c := range []*smt.Chain{first, second} {
			if _, err := c.Apply(&r); err != nil {
				t.Fatalf("%s: %v", settings, err)
			}
		}
		got := r.Value.(*record.ChangeEvent)
		for i, d := range got.After {
			if name := got.Table.Columns[i].Name; name != "id" && name != "x" && d.Kind != record.KindAbsent {
				t.Errorf("%s: column %s is %+v", settings, name, d)
			}
		}
	}
}

// Nor is a date of Canal's messages that no number stands for another one behind a transform: it stays, is null where a number is wanted, or an error.
func TestDatesThroughSink(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ decl, value, settings, want string }{
		{"datetime", "0000-00-00 00:00:00", "target.type=string;format=yyyy", "0000-00-00 00:00:00"},
		{"datetime", "0000-00-00 00:00:00", "target.type=Timestamp;format=yyyy-MM-dd", "0000-00-00 00:00:00"},
		{"datetime", "2024-02-00 00:00:00", "target.type=Date", "2024-02-00 00:00:00"},
		{"date", "0000-00-00", "target.type=unix", "NULL"},
		{"date", "0000-00-00", "target.type=Time", "NULL"},
		{"date", "infinity", "target.type=Timestamp", "infinity"},
		{"date", "infinity", "target.type=unix", "error: the date infinity cannot be a number"},
		{"timestamp", "", "target.type=Timestamp;format=yyyy-MM-dd'T'HH:mm:ss'Z'", "0000-00-00 00:00:00"},
		{"timestamp", "", "target.type=unix;format=yyyy-MM-dd'T'HH:mm:ss'Z'", "NULL"},
		{"datetime", "0000-00-00 00:00:00", "spec=at:int64", "NULL"},
		{"datetime", "0000-00-00 00:00:00", "spec=at:string", "0000-00-00 00:00:00"},
		{"date", "0000-00-00", "fields=at", "1970-01-01"},
		{"date", "2024-02-29", "target.type=string;format=yyyy-MM-dd", "2024-02-29"},
	} {
		id, at := record.ParseMySQLType("int"), record.ParseMySQLType(c.decl)
		id.Name, at.Name, at.Nullable = "id", "at", true
		d := record.Text([]byte(c.value))
		if c.value == "" {
			d = record.Int(0)
		}
		r := record.Record{Topic: "shop.t", Value: &record.ChangeEvent{
			Table: &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{id, at}}, Op: record.OpCreate, After: record.Row{record.Int(1), d},
		}}
		settings := "type=TimestampConverter$Value;field=at;" + c.settings
		switch {
		case strings.HasPrefix(c.settings, "spec="):
			settings = "type=Cast$Value;" + c.settings
		case strings.HasPrefix(c.settings, "fields="):
			settings = "type=MaskField$Value;" + c.settings
		}
		_, err := chain(t, smt.Options{}, "type=io.debezium.transforms.ExtractNewRecordState").Apply(&r)
		if err == nil {
			_, err = chain(t, smt.Options{Fold: (&convert.Folder{Rows: true}).Fold}, settings).Apply(&r)
		}
		var got string
		if err != nil {
			got = "error: " + err.Error()
		} else if d := r.Value.(*record.ChangeEvent).After[1]; d.Kind == record.KindNull {
			got = "NULL"
		} else {
			got = string(d.B)
		}
		if says, isError := strings.CutPrefix(c.want, "error: "); got != c.want && !(isError && strings.Contains(got, says)) {
			t.Errorf("%s %s, %s: %s, want %s", c.decl, c.value, c.settings, got, c.want)
		}
	}
}
