package pipelinecheck

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
	"github.com/millrace/millrace/internal/verify/pairing"
)

func TestRecentKeysFollowTheCursor(t *testing.T) {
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
	var end int64
	write := func(table string, rows int, headers ...kafka.Header) {
		headers = append(headers, tableevent.Label{Topic: table, Table: table}.Header())
		for range rows {
			end++
			value := fmt.Appendf(nil, `{"type":"INSERT","database":"d","table":%q,"pkNames":["id"],"isDdl":false,`+
				`"mysqlType":{"id":"int"},"sqlType":{"id":4},"data":[{"id":"%d"}]}`, table, end)
			must(producer.Send(ctx, []kafka.Message{{Topic: "stream", Headers: headers, Value: value}}))
		}
		must(producer.Commit(ctx))
	}
	position, now, seen := cursor{}, time.Now(), map[string]bool{}
	expect := func(sink, table string, counted int64, keys int, reason string) *recentReader {
		t.Helper()
		p := &pair{id: tableID{sink: sink, table: table}, Pair: &pairing.Pair{From: &pairing.End{}, To: &pairing.End{}}}
		p.Table.Table = &record.Table{Name: table, Columns: []record.Column{{Name: "id"}}, Key: []int{0}}
		r := &recentReader{brokers: brokers, topic: "stream", position: position, keysMax: 100}
		r.first, r.end, err = topicBounds(ctx, brokers, "stream")
		must(err)
		must(r.read(ctx, []*pair{p}, func(tableID) int64 { return counted }, now))
		got := r.tables[table]
		if len(got.keys) != keys || got.lacks != reason {
			t.Errorf("got %d keys and %q, want %d and %q", len(got.keys), got.lacks, keys, reason)
		}
		maps.Copy(seen, got.keys)
		next := r.nextCursor([]string{"fast", "slow"}, []string{"a", "b"})
		position = *next.release(map[tableID]backlog{p.id: got.backlog})
		return r
	}

	write("a", 1000, kafka.Header{Key: tableevent.SnapshotHeader, Value: []byte("true")})
	write("a", 3)
	write("b", 2)
	if r := expect("fast", "a", 3, 3, ""); r.position.Offset != 1000 {
		t.Errorf("the read has gone back to offset %d of the load", r.position.Offset)
	}
	write("a", 1)
	expect("fast", "a", 1, 1, "")
	expect("slow", "a", 4, 4, "")
	expect("fast", "b", 2, 2, "")

	clear(seen)
	write("a", 500)
	expect("fast", "a", 500, 264, "")
	write("a", 1)
	expect("fast", "a", 1, 201, "")
	if expect("fast", "a", 0, 36, ""); len(seen) != 501 || len(position.Backlogs) > 0 {
		t.Errorf("%d keys of a large update, and then %+v", len(seen), position)
	}
	write("a", 500)
	expect("fast", "a", 500, 264, "")
	now = now.Add(2 * backlogTime)
	expect("fast", "a", 0, 0, reasonTooMany)

	// A filter hides the first change from the sink, and the read ends at its limit of bytes.
	write("a", 1)
	write("c", windowFirst*windowGrowth)
	for range 2 * windowFirst {
		end++
		must(producer.Send(ctx, []kafka.Message{{Topic: "stream", Value: make([]byte, topicBytesMax/100)}}))
	}
	write("c", windowFirst)
	write("a", 1)
	expect("fast", "a", 1, 2, "")

	write("a", 2)
	write("b", 1)
	must(admin.DeleteRecords(ctx, "stream", map[int32]int64{0: end - 1}))
	expect("fast", "b", 1, 1, "")
	expect("slow", "b", 3, 1, reasonTrimmed)
}

func TestUnseenTableGetsTheUnreadOffsetsForAWhile(t *testing.T) {
	now, id := time.Now(), tableID{sink: "copy", table: "unseen"}
	unread := backlog{From: 100, To: 400, Since: now, Presumed: true}
	cut := recentReader{position: cursor{Offset: 100}, end: 900, unread: unread, now: now}
	next := cut.nextCursor([]string{id.sink}, []string{id.table})
	for after, want := range map[time.Duration]backlog{time.Minute: unread, 2 * backlogTime: {}} {
		later := recentReader{position: *next, now: now.Add(after)}
		if got := later.storedBacklog(cursorKey(id)); got != want || next.start(id) != 900 {
			t.Errorf("after %v: backlog %+v and start %d, want %+v and 900", after, got, next.start(id), want)
		}
	}
}
