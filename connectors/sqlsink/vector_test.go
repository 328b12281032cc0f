package sqlsink

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// vectorTypes are pgvector's, with what the server prints for 1, 0 and 2.5.
var vectorTypes = []struct{ decl, value string }{
	{"vector(3)", "[1,0,2.5]"}, {"halfvec(3)", "[1,0,2.5]"}, {"sparsevec(3)", "{1:1,3:2.5}/3"}, {"vector", "[1,0,2.5]"},
}

func vectorServer(t testing.TB) server {
	s := pgServer(t)
	testkit.AddVector(t, s.db)
	return s
}

func floats(list ...float32) record.Datum {
	var b []byte
	for _, f := range list {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(f))
	}
	return record.Bytes(b)
}

// decodeCanal reads a message of Canal's in which column v of table x has a type, or none, and a value as JSON.
func decodeCanal(t testing.TB, op string, id int, typ, v string) *record.ChangeEvent {
	t.Helper()
	types := ""
	if typ != "" {
		types = fmt.Sprintf(`,"v":%q`, typ)
	}
	m := fmt.Sprintf(`{"type":%q,"isDdl":false,"database":"d","table":"x","ts":1,"es":1,"id":1,"sql":"","pkNames":["id"],`+
		`"mysqlType":{"id":"int"%s},"data":[{"id":"%d","v":%s}],"old":null}`, op, types, id, v)
	dec, err := convert.NewDecoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	list, err := dec.Decode(nil, kafka.Fetched{Topic: "t", Value: []byte(m)})
	if err != nil {
		t.Fatalf("%s: %v", m, err)
	}
	return list[0].Value.(*record.ChangeEvent)
}

// Vectors reach columns that somebody made, in each form that messages have them.
func TestVectors(t *testing.T) {
	s := vectorServer(t)
	folder := &convert.Folder{Rows: true}
	mysql := &record.Table{Database: "d", Name: "x", Key: []int{0}}
	mysql.Columns = []record.Column{col("id", "int"), col("v", "vector(3)")}
	for i, typ := range vectorTypes {
		t.Run(typ.decl, func(t *testing.T) {
			s.exec(t, "DROP TABLE IF EXISTS x", "CREATE TABLE x (id int PRIMARY KEY, v "+typ.decl+")")
			k := s.sink(t, uint64(i+1), TableFormat, "x")
			for name, e := range map[string]*record.ChangeEvent{
				"MySQL's vector":          {Table: mysql, Op: record.OpCreate, After: record.Row{record.Int(1), floats(1, 0, 2.5)}},
				"Canal, array and type":   decodeCanal(t, "INSERT", 1, "vector(3)", "[1, 0.0, 25e-1]"),
				"Canal, text and type":    decodeCanal(t, "INSERT", 1, "vector(3)", `"[1,0,2.5]"`),
				"Canal, PostgreSQL's":     decodeCanal(t, "INSERT", 1, "public.vector(3)", `"[1,0,2.5]"`),
				"Canal, text as its type": decodeCanal(t, "INSERT", 1, "text", `"[1,0,2.5]"`),
				"Canal, array as text":    decodeCanal(t, "INSERT", 1, "text", "[1,0,2.5]"),
				"Canal, update":           decodeCanal(t, "UPDATE", 1, "json", "[1,0,2.5]"),
				"plain, array":            plainRow(t, folder, "x", `{"id": 1, "v": [1, 0, 2.5]}`),
				"plain, text":             plainRow(t, folder, "x", `{"id": 1, "v": "[1, 0, 2.5]"}`),
			} {
				s.exec(t, "TRUNCATE x")
				for _, way := range []string{"insert", "upsert"} {
					if err := put(t, k, e); err != nil {
						t.Errorf("%s, %s: %v", name, way, err)
					} else if got := s.value(t, "SELECT v::text FROM x WHERE id=1"); got != typ.value {
						t.Errorf("%s, %s: %s, want %s", name, way, got, typ.value)
					}
				}
			}
			for _, e := range []*record.ChangeEvent{
				decodeCanal(t, "UPDATE", 1, "vector(3)", "null"), plainRow(t, folder, "x", `{"id": 1, "v": null}`),
			} {
				if err := put(t, k, decodeCanal(t, "UPDATE", 1, "vector(3)", "[1,2,3]"), e); err != nil {
					t.Error(err)
				} else if got := s.value(t, "SELECT v::text FROM x WHERE id=1"); got != "NULL" {
					t.Errorf("null became %s", got)
				}
			}
			if err := put(t, k, decodeCanal(t, "DELETE", 1, "vector(3)", "[1,2,3]")); err != nil {
				t.Error(err)
			} else if got := s.value(t, "SELECT count(*) FROM x"); got != "0" {
				t.Error("the row was not deleted")
			}
		})
	}
}

// A vector that does not fit is the fault of its record alone, and the error names the column.
func TestVectorsThatDoNotFit(t *testing.T) {
	s := vectorServer(t)
	folder := &convert.Folder{Rows: true}
	for i, typ := range vectorTypes[:3] {
		s.exec(t, "DROP TABLE IF EXISTS x", "CREATE TABLE x (id int PRIMARY KEY, v "+typ.decl+")")
		k := s.sink(t, uint64(i+1), TableFormat, "x")
		for v, says := range map[string]string{
			"[1,2]": "expected 3 dimensions, not 2", "[1,2,3,4]": "expected 3 dimensions, not 4", "[]": "dimension",
			`["a",2,3]`: "", "[1,null,3]": "", "[[1],2,3]": "", `"seven"`: "invalid input syntax",
			`{"a": 1}`: "", "[1e300,2,3]": "",
		} {
			good, bad := plainRow(t, folder, "x", `{"id": 1, "v": [1,0,2.5]}`), plainRow(t, folder, "x", `{"id": 2, "v": `+v+`}`)
			err := put(t, k, good, bad)
			blamed := connectors.Blamed(err)
			if len(blamed) != 1 || blamed[0].Index != 1 || !strings.Contains(err.Error(), "column v") ||
				!strings.Contains(err.Error(), says) {
				t.Errorf("%s, %s: error %v, want record 1 to be blamed for column v: %s", typ.decl, v, err, says)
			}
		}
	}
}

// The sink makes a column of vectors when the message declares one. Without pgvector it is an array.
func TestVectorColumnsAreMade(t *testing.T) {
	for name, s := range map[string]server{"pgvector": vectorServer(t), "none": pgServer(t)} {
		for decl, want := range map[string][2]string{
			"vector(3)": {"vector(3)", "real[]"}, "public.vector(3)": {"vector(3)", "real[]"},
			"public.vector": {"vector", "real[]"}, "vector(16001)": {"real[]", "real[]"},
			"halfvec(3)": {"halfvec(3)", "real[]"}, "ext.sparsevec(3)": {"sparsevec(3)", "text"},
		} {
			s.exec(t, "DROP TABLE IF EXISTS x, millrace_offsets")
			k := s.sink(t, 1, Evolution, "evolve")
			first, then := decodeCanal(t, "INSERT", 1, decl, `"[1,0,2.5]"`), decodeCanal(t, "INSERT", 2, decl, `"[1,0,2.5]"`)
			then.Table.Columns[1].Name = "w" // a column that the table lacks
			if err := put(t, k, first, then); err != nil {
				t.Errorf("%s: %v", decl, err)
				continue
			}
			for _, column := range []string{"v", "w"} {
				got := s.value(t, "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid='x'::regclass AND attname=$1", column)
				if got != want[map[string]int{"none": 1}[name]] {
					t.Errorf("%s, server with %s: column %s is %s", decl, name, column, got)
				}
			}
		}
	}
}

// The extension can be in a schema that is not on the search path, as some hosts have it.
func TestVectorsOfAnotherSchema(t *testing.T) {
	s := vectorServer(t)
	s.exec(t, "CREATE SCHEMA ext", "ALTER EXTENSION vector SET SCHEMA ext",
		"CREATE TABLE x (id int PRIMARY KEY, v ext.vector(3), s ext.sparsevec(3))")
	k := s.sink(t, 1)
	e := &record.ChangeEvent{Table: &record.Table{Database: "d", Name: "x", Key: []int{0}, Columns: []record.Column{
		col("id", "int"), col("v", "vector(3)"), col("s", "vector(3)"),
	}}, Op: record.OpUpdate, After: record.Row{record.Int(1), floats(1, 0, 2.5), floats(1, 0, 2.5)}}
	if err := put(t, k, e); err != nil {
		t.Fatal(err)
	}
	if got := s.value(t, "SELECT v::text || s::text FROM x"); got != "[1,0,2.5]{1:1,3:2.5}/3" {
		t.Error(got)
	}
}
