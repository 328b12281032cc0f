package convert

import (
	"encoding/json"
	"math"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// PostgreSQL's floats may be none of JSON's numbers. They are strings there, as Kafka Connect writes them, and come back.
func TestFloatsThatJSONHasNot(t *testing.T) {
	t.Parallel()
	table := &record.Table{Database: "shop", Name: "t", Key: []int{0}, Columns: []record.Column{column("id", "int"), column("d", "double"), column("f", "float")}}
	for _, f := range []float64{math.NaN(), math.Inf(1), math.Inf(-1), 1.5} {
		c := &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), record.Float64(f), record.Float32(float32(f))}}
		unfolded, err := NewUnfolder().Value("p.shop.t", c)
		if err != nil {
			t.Fatalf("%v: %v", f, err)
		}
		for _, x := range []struct {
			converter, schemas string
			value              any
		}{{JSON, "false", c}, {JSON, "true", unfolded}, {JSON, "false", unfolded}, {Debezium, "true", c}, {Debezium, "false", c}} {
			conf := Config{Value: x.converter, ValueOptions: map[string]string{"schemas.enable": x.schemas}}
			e, err := NewEncoder(conf)
			if err != nil {
				t.Fatal(err)
			}
			v, _, err := e.Value(nil, "p.shop.t", x.value)
			if err != nil || !json.Valid(v) {
				t.Errorf("%v by %s: %v, %s", f, x.converter, err, v)
				continue
			}
			d, err := NewDecoder(conf)
			if err != nil {
				t.Fatal(err)
			}
			out, err := d.Decode(nil, kafka.Fetched{Topic: "p.shop.t", Value: v})
			if err != nil {
				t.Errorf("%v by %s, schemas %s: %v", f, x.converter, x.schemas, err)
				continue
			}
			if x.schemas == "false" {
				continue // nothing says then that the string is a number
			}
			if err := (&Folder{}).Fold(&out[0]); err != nil {
				t.Fatal(err)
			}
			row := out[0].Value.(*record.ChangeEvent).After
			if a, b := row[1].Float64(), float64(row[2].Float32()); a != f && !math.IsNaN(f) || math.IsNaN(a) != math.IsNaN(f) || a != b && !math.IsNaN(b) {
				t.Errorf("%v became %v and %v", f, a, b)
			}
		}
	}
}
