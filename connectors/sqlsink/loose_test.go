package sqlsink

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
)

// plainRow makes the event of a row of plain JSON, whose key is id.
func plainRow(t testing.TB, f *convert.Folder, topic, row string) *record.ChangeEvent {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(row))
	d.UseNumber()
	value := map[string]any{}
	if err := d.Decode(&value); err != nil {
		t.Fatal(err)
	}
	r := record.Record{Topic: topic, Key: map[string]any{"id": value["id"]}, Value: value}
	if err := f.Fold(&r); err != nil {
		t.Fatal(err)
	}
	return r.Value.(*record.ChangeEvent)
}

// Values of plain JSON, in the forms that languages and serializers write, into columns that
// somebody made. A value that can't be held, or could mean two things, is an error of its record.
func TestLooseValues(t *testing.T) {
	at, day := "2024-05-01 10:00:00", "2024-05-01"
	for _, c := range []struct {
		mysql, postgres string // the column
		values          map[string]string
	}{
		{"timestamp(6) NULL", "timestamptz", map[string]string{
			`"2024-05-01T10:00:00Z"`: at, `"2024-05-01T10:00:00"`: at, `"2024-05-01T10:00"`: at, `"2024-05-01 10:00:00"`: at,
			`"2024-05-01T12:00:00+02:00"`: at, `"2024-05-01 12:00:00.000+0200"`: at,
			`"Wed May 01 10:00:00 UTC 2024"`: at, `"Wed, 01 May 2024 10:00:00 GMT"`: at,
			`"2024-05-01T12:00+02:00[Europe/Paris]"`: at, `20240501100000`: at,
			`1714557600`: "!ambiguous", `1714557600000`: "!ambiguous", `1710123123456`: "!ambiguous",
			`1201010203`: "!ambiguous", `1714557600.5`: "!ambiguous", `"1714557600000"`: "!ambiguous",
			`"05/01/2024 10:00"`: "!ambiguous", `"Wed May 01 10:00:00 CST 2024"`: "!ambiguous", `"2024-13-01"`: "!",
		}},
		{"datetime(6)", "timestamp", map[string]string{
			`"2024-05-01T10:00:00Z"`: at, `"2024-05-01T12:00:00+02:00"`: at, `"2024-05-01 10:00:00"`: at,
			`"2024-05-01"`: "2024-05-01 00:00:00", `1714557600000`: "!ambiguous", `1710123123456`: "!ambiguous",
		}},
		{"date", "date", map[string]string{
			`"2024-05-01"`: day, `"2024-05-01T00:00:00-05:00"`: day, `"2024-05-01T23:30:00-05:00"`: "!time of day",
			`"2024-05-01T00:00:00.000Z"`: day, `20240501`: day,
			`19844`: "!ambiguous", `"01.05.2024"`: "!ambiguous",
		}},
		{"time(3)", "time", map[string]string{`"10:11:12.5"`: "10:11:12.5", `3600`: "!ambiguous"}},
		{"decimal(24,6)", "numeric(24,6)", map[string]string{
			`123456789012345.678901`: "123456789012345.678901", `19.9`: "19.9", `0.30000000000000004`: "0.3", `1e3`: "1000",
			`"19.90"`: "19.9", `"1.5E-3"`: "0.0015", `19.1234567`: "!fraction digits", `"19.1234567"`: "!fraction digits",
		}},
		{"decimal(65)", "numeric(78,0)", map[string]string{
			`123456789012345678901234567890`: "123456789012345678901234567890", `5.5`: "!fraction digits", `5.0`: "5",
		}},
		{"bigint", "bigint", map[string]string{
			`9007199254740993`: "9007199254740993", `5.0`: "5", `1e3`: "1000",
			`5.5`: "!", `"7"`: "7",
		}},
		{"double", "double precision", map[string]string{`0.1`: "0.1", `1e300`: "1e+300", `7`: "7"}},
	} {
		t.Run(c.mysql, func(t *testing.T) {
			servers(t, func(t *testing.T, s server) {
				typ := c.mysql
				if s.kind == "postgres" {
					typ = c.postgres
				}
				s.db.SetMaxOpenConns(1)
				s.exec(
					t,
					map[bool]string{true: "SET TimeZone='UTC'", false: "SET time_zone='+00:00'"}[s.kind == "postgres"],
					"CREATE TABLE x (id int PRIMARY KEY, v "+typ+")",
				)
				k, f, id := s.sink(t, 1), &convert.Folder{Rows: true}, 0
				for value, want := range c.values {
					id++
					err := put(t, k, plainRow(t, f, "x", fmt.Sprintf(`{"id":%d,"v":%s}`, id, value)))
					if says, bad := strings.CutPrefix(want, "!"); bad {
						if connectors.Blamed(err) == nil || !strings.Contains(err.Error(), says) {
							t.Errorf(
								"%s: %v, want the record to be blamed for %q; the table has %s", value, err, says,
								s.value(t, fmt.Sprintf("SELECT MAX(v) FROM x WHERE id=%d", id)),
							)
						}
						continue
					}
					if err != nil {
						t.Errorf("%s: %v", value, err)
						continue
					}
					show := "CONCAT(v,'')"
					if s.kind == "postgres" {
						show = "v::text"
					}
					got := s.value(t, fmt.Sprintf("SELECT %s FROM x WHERE id=%d", show, id))
					got = strings.TrimSuffix(got, "+00")
					if strings.Contains(got, ".") {
						got = strings.TrimSuffix(strings.TrimRight(got, "0"), ".")
					}
					if got != want && strings.ReplaceAll(got, "e300", "e+300") != want {
						t.Errorf("%s: %s, want %s", value, got, want)
					}
				}
			})
		})
	}
}

// schema.evolution=evolve follows plain JSON: whole numbers first, then one with a fraction; null
// first, then a number; more digits than a double has.
func TestEvolveByValues(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k, f := s.sink(t, 1, Evolution, "evolve"), &convert.Folder{Rows: true}
		for _, row := range []string{
			`{"id":1,"price":5,"late":null}`, `{"id":2,"price":5.5,"late":null}`,
			`{"id":3,"price":9007199254740993,"late":1.25}`, `{"id":4,"price":7,"late":2}`,
		} {
			if err := put(t, k, plainRow(t, f, "sales", row)); err != nil {
				t.Fatalf("%s: %v", row, err)
			}
		}
		if got := s.value(
			t,
			"SELECT COUNT(*) FROM sales WHERE id=1 AND price=5 AND late IS NULL OR id=2 AND price=5.5 OR id=3 AND price=9007199254740993 AND late=1.25 OR id=4 AND price=7 AND late=2",
		); got != "4" {
			t.Errorf("%s of 4 rows are as they were sent", got)
		}
		if got := s.typeOf(t, "sales", "late"); !strings.HasPrefix(got, "double") {
			t.Errorf("a column whose first value was null is %s", got)
		}
		// Rows of several shapes go together.
		if s.kind != "postgres" {
			return
		}
		if err := put(t, k, plainRow(t, f, "sales", `{"id":5,"late":123456789012345.678901}`)); err != nil {
			t.Fatal(err)
		}
		if got := s.value(
			t,
			"SELECT string_agg(late::text, ' ' ORDER BY id) FROM sales",
		); got != "1.25 2 123456789012345.678901" {
			t.Errorf("late: %s", got)
		}
	})
}

// A column that was added at the source has there, in rows that did not change, what it was added
// with.
func TestColumnWithDefault(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		old := simple()
		added := func(name, decl, def string) record.Column {
			c := col(name, decl)
			c.Default, c.HasDefault, c.Added = def, true, true
			return c
		}
		now := &record.Table{
			Database: "d",
			Name:     "orders",
			Key:      []int{0},
			Columns: append(
				simple().Columns, added("coupon", "varchar(20)", `it's \none`), added("n", "decimal(8,2)", "1.50"),
				added("note", "text", ""), added("at", "datetime", "2024-05-01 10:00:00"),
				added("bits", "bit(43)", "255"), added("flag", "tinyint(1)", "1"),
				added("raw", "varbinary(9)", "\x00\xff'"), added("blob", "blob", "\x00\xff"),
			),
		}
		last := &record.ChangeEvent{
			Table: now,
			Op:    record.OpCreate,
			After: record.Row{
				record.Int(2), text("b"), text("X"), text("2.00"), text("y"), text("2024-06-01 00:00:00"),
				record.Uint(1), record.Int(0), record.Bytes([]byte{1}), record.Bytes([]byte{1}),
			},
		}
		for _, e := range []*record.ChangeEvent{ev(old, record.OpCreate, 1, "a"), last, ev(old, record.OpCreate, 3, "late")} {
			if err := put(t, k, e); err != nil {
				t.Fatal(err)
			}
		}
		where := ` AND n=1.5 AND note='' AND at='2024-05-01 10:00:00' AND flag=1 AND bits=` +
			map[bool]string{
				true: `255::bit(43) AND raw='\x00ff27' AND blob='\x00ff'`, false: "255 AND raw=X'00FF27' AND `blob`=X'00FF'",
			}[s.kind == "postgres"]
		if got := s.value(
			t,
			"SELECT COUNT(*) FROM orders WHERE id IN (1,3) AND coupon="+map[bool]string{
				true:  `'it''s \none'`,
				false: `'it''s \\none'`,
			}[s.kind == "postgres"]+where,
		); got != "2" {
			t.Errorf("%s of 2 older rows have the defaults", got)
		}
		// The default is no reason not to widen the column.
		wide := &record.Table{
			Database: "d",
			Name:     "orders",
			Key:      []int{0},
			Columns:  append(simple().Columns, added("coupon", "varchar(50)", "NONE")),
		}
		if err := put(
			t,
			k,
			&record.ChangeEvent{
				Table: wide,
				Op:    record.OpUpdate,
				After: record.Row{record.Int(2), text("b"), text(strings.Repeat("x", 50))},
			},
			ev(old, record.OpCreate, 4, "d"),
		); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT COUNT(*) FROM orders WHERE coupon LIKE 'it%' AND id IN (1,3,4)"); got != "3" {
			t.Errorf("%s of 3 rows have the default after the column was widened", got)
		}
	})
}
