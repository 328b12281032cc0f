package convert

import (
	"math/rand/v2"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

const canalOrder = `{"data":[{"id":"1","customer_id":"7","sku":"SKU-00000001","qty":"2","price":"0.01","status":"2","note":"note number 1 some text that is of medium length",` +
	`"created_at":"2026-01-01 00:00:01.000000","updated_at":"2026-01-01 00:00:01.123","payload":"{\"a\": 1, \"b\": \"x1\"}","flag":"1","weight":"0.3333"}],"database":"shop","es":1795923052441,` +
	`"id":12,"isDdl":false,"mysqlType":{"id":"bigint(20) unsigned","customer_id":"int(11)","sku":"varchar(32)","qty":"int(11)","price":"decimal(12,2)","status":"enum('new','paid','shipped','done')",` +
	`"note":"varchar(200)","created_at":"datetime(6)","updated_at":"timestamp(3)","payload":"json","flag":"tinyint(1)","weight":"double"},"old":null,"pkNames":["id"],"sql":"",` +
	`"sqlType":{"id":-5,"customer_id":4,"sku":12,"qty":4,"price":3,"status":4,"note":12,"created_at":93,"updated_at":93,"payload":12,"flag":-7,"weight":8},"table":"orders","ts":1795923052442,"type":"INSERT"}`

// The one pass over messages of known shapes gives what encoding/json gives, also for messages that are odd or broken.
func TestCanalKnown(t *testing.T) {
	t.Parallel()
	messages := []string{
		canalOrder,
		`{"data":[{"id":"1","v":"a"},{"v":null,"id":"2"}],"database":"d","es":5,"gtid":"g:1","isDdl":false,"mysqlType":{"id":"int","v":"varchar(9)"},"old":[{"v":"b"},{"id":"3"}],"pkNames":["id"],"table":"t","ts":6,"type":"UPDATE"}`,
		` { "data" : [ { "id" : 1 , "v" : "\u00e9\\" } ] , "database":"d","es":5,"isDdl":false,"mysqlType":{"id":"int","v":"varchar(9)"},"old":null,"pkNames":["id"],"table":"t","type":"DELETE"} `,
		`{"data":[{"id":"1","v":"a","w":"lost"}],"database":"d","mysqlType":{"id":"int","v":"varchar(9)"},"pkNames":["id"],"table":"t","type":"INSERT"}`,
		`{"data":[{"id":"1"}],"database":"d","mysqlType":{"id":"int","v":"varchar(9)"},"pkNames":["id"],"table":"t","type":"INSERT"}`,
		`{"data":[],"database":"d","mysqlType":{"id":"int","v":"varchar(9)"},"pkNames":["id"],"table":"t","type":"INSERT"}`,
		`{"data":[{"id":"1","v":"a"}],"database":"d","mysqlType":{"id":"int","v":"varchar(9)"},"pkNames":["id"],"table":"t","type":"TRUNCATE"}`,
		`{"data":[{"id":true,"v":"a"}],"database":"d","mysqlType":{"id":"int","v":"varchar(9)"},"pkNames":["id"],"table":"t","type":"INSERT","isDdl":true,"sql":"x"}`,
	}
	table, rows := allTypes()
	e, err := NewEncoder(Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		for _, c := range []*record.ChangeEvent{{Table: table, Op: record.OpCreate, After: row}, {Table: table, Op: record.OpUpdate, Before: rows[0], After: row}, {Table: table, Op: record.OpDelete, Before: row}} {
			b, _, err := e.Value(nil, "t", c)
			if err != nil {
				t.Fatal(err)
			}
			messages = append(messages, string(b))
		}
	}
	fast := 0
	compare := func(whole string, message []byte) {
		t.Helper()
		slow, err1 := NewDecoder(Config{})
		known, err2 := NewDecoder(Config{})
		if err1 != nil || err2 != nil {
			t.Fatal(err1, err2)
		}
		m := kafka.Fetched{Topic: "t", Value: message}
		want, errWant := slow.Decode(nil, m)
		for range 2 { // it learns the shape, and then the frame
			_, _ = known.Decode(nil, kafka.Fetched{Topic: "t", Value: []byte(whole)})
		}
		got, errGot := known.Decode(nil, m)
		if _, ok := known.canalKnown(nil, record.Record{Topic: "t"}, message); ok {
			fast++
		}
		if errWant != nil && errGot == nil { // broken where nobody looks: the rows are those of the whole message
			want, errWant = slow.Decode(nil, kafka.Fetched{Topic: "t", Value: []byte(whole)})
		}
		if errWant == nil && errGot == nil {
			if diff := cmp.Diff(want, got, cmp.Comparer(func(a, b record.Datum) bool { return a.Equal(b) })); diff != "" {
				t.Errorf("%s\nis read otherwise the second time (-first +second):\n%s", message, diff)
			}
		} else if (errWant == nil) != (errGot == nil) {
			t.Errorf("%s\nfirst %v, then %v", message, errWant, errGot)
		}
	}
	for _, m := range messages {
		compare(m, []byte(m))
	}
	if fast < len(messages)-6 {
		t.Errorf("%d of %d messages were read in one pass", fast, len(messages))
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 4_000 {
		whole := messages[rng.IntN(len(messages))]
		b := []byte(whole)
		at := rng.IntN(len(b))
		switch rng.IntN(3) {
		case 0:
			b[at] = `"\{}[]:,0a `[rng.IntN(11)]
		case 1:
			b = append(b[:at], b[at+1:]...)
		default:
			b = b[:at]
		}
		if utf8.Valid(b) {
			compare(whole, b)
		}
	}
}

func BenchmarkCanalDecode(b *testing.B) {
	d, err := NewDecoder(Config{})
	if err != nil {
		b.Fatal(err)
	}
	m := kafka.Fetched{Topic: "t", Key: []byte(`{"id":1}`), Value: []byte(canalOrder)}
	b.ReportAllocs()
	b.SetBytes(int64(len(canalOrder)))
	for b.Loop() {
		if _, err := d.Decode(nil, m); err != nil {
			b.Fatal(err)
		}
	}
}
