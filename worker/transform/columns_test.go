package transform

import (
	"testing"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/kafka"
)

// A new task still writes NULL for a column that only an earlier task has returned.
func TestReturnedColumnsOutliveTheTask(t *testing.T) {
	t.Parallel()
	y := newYard(t)
	config := map[string]string{
		spec.Command: "", spec.Mapping: `row.price > 100 ? row.with({"big": true}) : row.without("note")`,
	}
	var last []kafka.Fetched
	for _, row := range []string{`{"id":1,"note":"a","price":500}`, `{"id":1,"note":"a","price":5}`} {
		l := y.run("columns", "", config)
		l.send(kafka.Message{Key: []byte(`{"id":1}`), Value: []byte(row)})
		l.await(1)
		last = l.read("columns-out")
		l.end()
	}
	if want := `{"id":1,"note":null,"price":5,"big":null}`; len(last) != 2 || string(last[1].Value) != want {
		t.Fatalf("the output is %+v, want %s at its end", last, want)
	}
}
