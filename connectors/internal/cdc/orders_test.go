package cdc_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

// firstOrder is too large for a float64, as which offsets return their numbers.
const firstOrder = 1<<53 + 1

func order(number uint64, table, sinks string, removal connectors.Removal) connectors.ReloadRequest {
	return connectors.ReloadRequest{ID: firstOrder + number, Tables: ".*[.]" + table, For: sinks, Removal: removal}
}

func (c *capture) joinPipeline() {
	c.gaps = func(g connectors.Gap) { c.reported.Store("gap", g.ID) }
}

// signal polls meanwhile, because a source that waits for a poll takes no signal.
func (c *capture) signal(kind string, data any) {
	c.t.Helper()
	c.start()
	text, err := json.Marshal(data)
	c.check(err)
	task, result := c.task.(connectors.Signaler), make(chan error, 1)
	go func() { result <- task.Signal(c.t.Context(), kind, string(text)) }()
	c.until("answer to "+kind, func() bool { return len(result) > 0 })
	c.check(<-result)
}

func (c *capture) order(orders ...connectors.ReloadRequest) { c.signal(contract.OrdersSignal, orders) }

// wantEnds checks how the sinks a and b have ended the reloads since the last call.
func (c *capture) wantEnds(want string) {
	c.t.Helper()
	c.sync()
	var got []string
	for _, table := range slices.Sorted(maps.Keys(c.ended)) {
		e := c.ended[table]
		for _, sink := range []string{"a", "b"} {
			removal, byUser := e.RemovalFor(sink)
			if removal == connectors.RemoveAll {
				removal = map[bool]connectors.Removal{false: "all", true: "confirmed"}[byUser]
			}
			if e.For == "" || slices.Contains(strings.Split(e.For, ","), sink) {
				got = append(got, fmt.Sprint(table, ":", sink, "=", removal))
			}
		}
	}
	clear(c.ended)
	if !slices.Equal(got, strings.Fields(want)) {
		c.t.Fatalf("the reloads have ended with %v, want %s", got, want)
	}
}

func (c *capture) wantOrder(number uint64) {
	c.t.Helper()
	if c.answer.Order != firstOrder+number {
		c.t.Fatalf("the token has the order %d, want %d", c.answer.Order, firstOrder+number)
	}
}

// checkOrders needs a loaded table t of many chunks.
func (c *capture) checkOrders() {
	orders := []connectors.ReloadRequest{
		order(0, "t", "a", connectors.RemoveFew), order(1, "t", "b", connectors.RemoveNone),
		order(2, "absent", "", connectors.RemoveAll),
	}
	c.seen = nil
	c.order(orders...)
	c.until("chunk", func() bool { return len(c.seen) > 0 })
	c.stop()
	c.wantEnds("t:a=few t:b=none")
	c.wantOrder(2)
	c.order(orders...)
	c.order(orders[0])
	c.wantEnds("")

	c.order(order(3, "t", "a", connectors.RemoveAll))
	c.token, c.synced = c.token-1, 0
	c.sync()
	c.wantOrder(2)
	c.wantEnds("t:a=confirmed")
	c.wantOrder(3)

	c.signal("execute-snapshot", map[string]any{"data-collections": []string{".*[.]t"}})
	c.wantEnds("t:a=confirmed t:b=confirmed")

	lost := order(4, "t", "b", connectors.RemoveFew)
	lost.LostLog = true
	c.order(lost)
	if c.sync(); c.ended["t"].Cause == "" {
		c.t.Error("the reload after a lost log has no cause")
	}
	c.wantEnds("t:b=few")

	c.stop()
	c.set(connectors.ReloadRequestsKey, `[{"id":1,"tables":".*[.]t","for":"a"},
		{"id":2,"tables":".*[.]t","for":"b","removal":"few"},{"id":3,"repair":true,"equal":true}]`)
	c.wantEnds("t:a=all t:b=few")
	c.wantOrder(4)
}

func TestOrders(t *testing.T) {
	on(t, allServers[:2], func(c *capture) {
		c.joinPipeline()
		c.set("incremental.snapshot.chunk.size", "2")
		c.exec("CREATE TABLE t(id int PRIMARY KEY)", "CREATE TABLE k(a int)",
			c.either("ALTER TABLE k REPLICA IDENTITY FULL", "DO 1"),
			"INSERT INTO t SELECT * FROM "+c.either("generate_series(1, 30)", "seq_1_to_30"))
		c.wantEnds("k:a=all k:b=all t:a=all t:b=all")
		c.checkOrders()

		// All sinks get a table without a key.
		c.order(order(5, "k", "a", connectors.RemoveAll))
		c.wantEnds("k:a=confirmed k:b=few")
		c.stop()
		c.set(connectors.ReloadRequestsKey, `[{"id":4,"tables":".*[.]k","for":"a"}]`)
		c.wantEnds("k:a=all k:b=few")

		// The limit of one sink does not keep another from following the log.
		c.signal("pause-snapshot", nil)
		c.order(order(6, "t", "a", connectors.RemoveFew))
		c.seen = nil
		c.exec("TRUNCATE t", "INSERT INTO k VALUES (1)")
		c.until("insert", func() bool { return len(c.seen) > 0 })
		c.signal("resume-snapshot", nil)
		c.wantEnds("t:a=few") // the truncation has its own events, for all sinks
		c.equal()
	})
}

func (c *capture) useMongoDB(server testkit.Mongo, db *mongo.Database) {
	c.set("connector.class", "mongodb", "mongodb.connection.string", server.URL, "capture.scope", "database",
		"capture.target", db.Name(), "incremental.snapshot.chunk.size", "2", "cursor.max.await.time.ms", "20")
}

func (c *capture) insertDocuments(into *mongo.Collection, count int) {
	for range count {
		_, err := into.InsertOne(c.t.Context(), bson.M{})
		c.check(err)
	}
}

func TestOrdersForCollections(t *testing.T) {
	t.Parallel()
	server, c := testkit.MongoDB(t), newCapture(t)
	db := server.Database(t)
	defer c.stop()
	c.joinPipeline()
	c.useMongoDB(server, db)
	c.insertDocuments(db.Collection("t"), 20)
	c.wantEnds("t:a=all t:b=all")
	c.checkOrders()

	// Collections that the log drops or replaces open no gap.
	for range 2 {
		_, err := db.Collection("t").Aggregate(t.Context(), bson.A{bson.M{"$out": "u"}})
		c.check(err)
		c.wantEnds("u:a=all u:b=all")
	}
	c.check(db.Collection("t").Drop(t.Context()))
	c.equalDocuments(db)
	c.wantGap(false)
}
