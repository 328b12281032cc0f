package sqlsink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// The target is the judge: rows of every type, by way of Canal's messages, equal those that an
// INSERT of the same texts makes in a table like the sink's.
func TestTargetIsJudge(t *testing.T) {
	enc, err := convert.NewEncoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	dec, err := convert.NewDecoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	servers(t, func(t *testing.T, s server) {
		g := connectortest.Generate(t, 200)
		var events []*record.ChangeEvent
		for _, row := range g.Rows {
			b, _, err := enc.Value(nil, "t", &record.ChangeEvent{Table: g.Table, Op: record.OpCreate, After: row})
			if err != nil {
				t.Fatal(err)
			}
			out, err := dec.Decode(nil, kafka.Fetched{Topic: "t", Value: b})
			if err != nil {
				t.Fatal(err)
			}
			events = append(events, out[0].Value.(*record.ChangeEvent))
		}
		if err := put(t, s.sink(t, 1), events...); err != nil {
			t.Fatal(err)
		}
		s.db.SetMaxOpenConns(1)
		quote := strings.NewReplacer(`\`, `\\`, "'", "''")
		twin, zone, same := "CREATE TABLE twin LIKE samples", "SET time_zone='+00:00'", "a.%[1]s <=> b.%[1]s"
		if s.kind == "postgres" {
			quote = strings.NewReplacer("'", "''")
			twin, zone, same = "CREATE TABLE twin (LIKE samples INCLUDING ALL)", "SET TimeZone='UTC'",
				"a.%[1]s IS NOT DISTINCT FROM b.%[1]s"
		}
		s.exec(t, zone, twin)
		for i, row := range g.Text {
			values := make([]string, len(row))
			for at, text := range row {
				_, bytes := g.Rows[i][at].B, g.Rows[i][at].Kind == record.KindBytes
				switch {
				case g.Null[i][at]:
					values[at] = "NULL"
				case bytes && s.kind == "postgres":
					values[at] = `'\x` + text + "'"
				case bytes:
					values[at] = "X'" + text + "'"
				default:
					values[at] = "'" + quote.Replace(text) + "'"
				}
			}
			s.exec(t, "INSERT INTO twin VALUES ("+strings.Join(values, ",")+")")
		}
		for _, c := range g.Table.Columns {
			if got := s.value(
				t,
				"SELECT COUNT(*) FROM samples a JOIN twin b ON a.id=b.id WHERE "+fmt.Sprintf(same, c.Name),
			); got != fmt.Sprint(len(g.Rows)) {
				t.Errorf("%s: %s of %d values are as the server reads them", c.Type, got, len(g.Rows))
			}
		}
	})
}
