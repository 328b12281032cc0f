package convert

import (
	"runtime"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// A large row costs no copies of itself, also when it is the first of its table after a start. Not beside other tests:
// it measures what is allocated.
func TestLargeRowIsNotCopied(t *testing.T) { //nolint:paralleltest // see above
	const size = 16 << 20
	d, err := NewDecoder(Config{Value: CanalJSON})
	if err != nil {
		t.Fatal(err)
	}
	message := `{"data":[{"id":"2","note":"` + strings.Repeat("x", size) + `"}],"database":"shop","es":1,"isDdl":false,` +
		`"mysqlType":{"id":"int","note":"longtext"},"old":null,"pkNames":["id"],"table":"t","ts":1,"type":"INSERT"}`
	m := kafka.Fetched{Topic: "t", Value: []byte(message)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	out, err := d.Decode(nil, m)
	runtime.ReadMemStats(&after)
	if err != nil || len(out) != 1 {
		t.Fatalf("%d records: %v", len(out), err)
	}
	row := out[0].Value.(*record.ChangeEvent).After
	if id, note := row[0].Int(), row[1].B; id != 2 || len(note) != size {
		t.Errorf("id %d and a note of %d bytes", id, len(note))
	}
	if taken := after.TotalAlloc - before.TotalAlloc; taken > size/2 {
		t.Errorf("decoding took %d MB for a row of %d MB", taken>>20, size>>20)
	}
}
