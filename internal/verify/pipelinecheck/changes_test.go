package pipelinecheck

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/internal/verify/pairing"
)

func TestLostKeysNeedWholeTable(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	must(err)
	t.Cleanup(broker.Close)
	ctx, brokers := t.Context(), kafka.Config{Brokers: []string{broker.Addr()}}
	admin, err := kafka.NewAdmin(ctx, brokers)
	must(err)
	defer admin.Close()
	must(admin.EnsureTopic(ctx, "stream", kafka.TopicConfig{Partitions: 1}))
	producer, err := kafka.NewProducer(ctx, brokers, "", kafka.ProducerOptions{})
	must(err)
	defer producer.Close()
	for id, table := range []string{"trimmed", "busy", "busy", "busy", "calm", "calm"} {
		must(producer.Send(ctx, []kafka.Message{{
			Topic: "stream", Headers: []kafka.Header{tableevent.Label{Topic: table, Table: table}.Header()},
			Value: fmt.Appendf(nil, `{"type":"INSERT","database":"d","table":%q,"pkNames":["id"],"isDdl":false,`+
				`"mysqlType":{"id":"int"},"sqlType":{"id":4},"data":[{"id":"%d"}]}`, table, id),
		}}))
	}
	must(producer.Commit(ctx))
	must(admin.DeleteRecords(ctx, "stream", map[int32]int64{0: 1}))

	p, byTable := &pair{Pair: &pairing.Pair{From: &pairing.End{}, To: &pairing.End{}}}, map[string][]*changes{}
	p.Table.Table = &record.Table{Columns: []record.Column{{Name: "id"}}, Key: []int{0}}
	for table, offset := range map[string]int64{"trimmed": 0, "busy": 1, "calm": 1} {
		byTable[table] = []*changes{{pair: p, since: preparation{Offset: offset}, keys: map[string]bool{}}}
	}
	s := &session{cluster: &Cluster{Kafka: func() kafka.Config { return brokers }}}
	must(s.readTopic(ctx, "stream", byTable, 3*keyOverhead)) // room for two keys
	for table, why := range map[string]string{"trimmed": "Kafka no longer has", "busy": "too many rows"} {
		if c := byTable[table][0]; c.only() != nil || !strings.HasPrefix(c.whole, why) {
			t.Errorf("table %s has %d keys, and the reason %q", table, len(c.keys), c.whole)
		}
	}
	if c := byTable["calm"][0]; c.whole != "" || c.present() != 2 {
		t.Errorf("table calm has %d keys, and the reason %q", len(c.keys), c.whole)
	}
}

func FuzzChangedKeys(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1}, []byte{})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		c := &changes{keys: map[string]bool{}}
		row := change.Row{{Name: "b", Type: change.Bytes, Value: b}, {Name: "a", Type: change.Text, Value: a}}
		key := []string{"a", "b"}
		c.add(&change.Change{Op: change.Insert, Row: row}, key)
		if c.add(&change.Change{Op: change.Delete, Row: row}, key) != 0 || len(c.keys) != 1 || c.present() != 0 {
			t.Errorf("after an insert and its delete: %v", c.keys)
		}
		for got := range c.only() {
			if got.KeyText(key) != row.KeyText(key) {
				t.Errorf("got %v, want %v", got, row)
			}
		}
	})
}

// The copies of a table share its changes, and a glance compares them at once.
func TestReadersOfKeysAreIndependent(t *testing.T) {
	c := &changes{keys: map[string]bool{}}
	for _, id := range []string{"1", "2"} {
		c.add(&change.Change{Row: change.Row{{Name: "id", Type: change.Integer, Value: []byte(id)}}}, []string{"id"})
	}
	var got []string
	for outer := range c.only() {
		for inner := range c.only() {
			got = append(got, string(outer[0].Value)+string(inner[0].Value))
		}
	}
	if text := strings.Join(got, " "); text != "11 12 21 22" {
		t.Errorf("got %s", text)
	}
}
