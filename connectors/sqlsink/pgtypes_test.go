package sqlsink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// PostgreSQL's own types reach PostgreSQL as they were and MySQL as what Types says, both as the source has them and by way of Canal JSON.
func TestPostgresTypes(t *testing.T) {
	samples := []struct {
		decl, text string
		// postgres and mysql are how the servers show it; "": as text, "-": anyhow. With "!" it is an error that says so.
		postgres, mysql string
	}{
		{"boolean", "t", "true", "1"},
		{"smallint", "-7", "", ""},
		{"numeric(10,2)", "1234.50", "", ""},
		{"numeric", "12345678901234567890.123456789", "", "12345678901234567890.123456789000000000000000000000"},
		{"numeric", "NaN", "", "!"},
		{"real", "0.25", "", ""},
		{"text", "hé 'q' \\ \t🎁", "", ""},
		{"character varying(9)", "abc", "", ""},
		{"character varying", "abc", "", ""},
		{"bytea", `\x00ff27`, "", "\x00\xff'"},
		{"uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "", ""},
		{"jsonb", `{"a": 1}`, "", ""},
		{"date", "2024-02-29", "", ""},
		{"date", "infinity", "", "!"},
		{"timestamp without time zone", "2024-02-29 10:11:12.000001", "", ""},
		{"timestamp with time zone", "2024-02-29 10:11:12.5+00", "", "2024-02-29 10:11:12.500000"},
		{"timestamp with time zone", "1970-01-01 00:00:00+00", "", "1970-01-01 00:00:00.000000"},
		{"timestamp with time zone", "infinity", "", "!infinity"},
		{"time without time zone", "10:11:12.5", "", "10:11:12.500000"},
		{"interval", "P1Y2M3DT4H5M6S", "1 year 2 mons 3 days 04:05:06", ""},
		{"inet", "10.0.0.1/8", "", ""},
		{"bit varying(8)", "0101", "", ""},
		{"bit(80)", strings.Repeat("10", 40), "", ""},
		{"integer[]", "{1,NULL,3}", "", "-"}, // as it came: Canal's messages have it as JSON
		{"integer[]", "[0:1]={1,NULL}", "", "-"},
		{"point[]", `{"(1,2.5)",NULL}`, "", "-"},
		{"bytea[]", `{"\\x00ff"}`, "", "-"},
		{"text[]", `{a,"b \"c\"",NULL}`, "", "-"},
		{`"char"`, "a", "", ""},
		{`"Role"`, "ADMIN", "", ""},
		{`public."größe 1"`, "A", "", ""},
		{"mood", "happy", "", ""},                      // somebody's own
		{"pg_catalog.point", "(1,2)", "", ""},          // as the source calls what MySQL has by the same name
		{"public.vector(3)", "[1,2,3]", "{1,2,3}", ""}, // TestVectors has it with pgvector
	}
	enc, err := convert.NewEncoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1)
		s.db.SetMaxOpenConns(1)
		if s.kind == "postgres" {
			s.exec(t, "SET TimeZone='UTC'")
		}
		for i, c := range samples {
			column := record.ParsePostgresType(c.decl)
			column.Name, column.Nullable = "c", true
			d, err := record.PostgresDatum(&column, []byte(c.text), func(n int) []byte { return make([]byte, n) })
			if err != nil {
				t.Fatal(err)
			}
			id := record.ParsePostgresType("bigint")
			id.Name = "id"
			for _, way := range []string{"direct", "canal"} {
				name := fmt.Sprintf("%s_%d", way, i)
				e := &record.ChangeEvent{Table: &record.Table{Database: "public", Name: name, Key: []int{0}, Columns: []record.Column{id, column}}, Op: record.OpCreate, After: record.Row{record.Int(1), d}}
				if way == "canal" {
					b, _, err := enc.Value(nil, "t", e)
					if err != nil {
						t.Fatal(err)
					}
					dec, err := convert.NewDecoder(convert.Config{})
					if err != nil {
						t.Fatal(err)
					}
					list, err := dec.Decode(nil, kafka.Fetched{Topic: "t", Value: b})
					if err != nil {
						t.Errorf("%s %s: %v", c.decl, c.text, err)
						continue
					}
					e = list[0].Value.(*record.ChangeEvent)
				}
				err := put(t, k, e)
				want, query := c.mysql, "SELECT CONCAT(c, '') FROM "+name
				if s.kind == "postgres" {
					want, query = c.postgres, "SELECT c::text FROM "+name
				}
				if want == "" {
					want = c.text
				}
				if says, isError := strings.CutPrefix(want, "!"); isError {
					if connectors.Blamed(err) == nil || !strings.Contains(err.Error(), says) {
						t.Errorf("%s %s, %s: error %v, want the record to be blamed", way, c.decl, c.text, err)
					}
					continue
				}
				if err != nil {
					t.Errorf("%s %s, %s: %v", way, c.decl, c.text, err)
				} else if got := s.value(t, query); got != want && want != "-" {
					t.Errorf("%s %s: %q, want %q", way, c.decl, got, want)
				}
			}
		}
	})
}
