package testkit

import (
	"context"
	"errors"
	"net/url"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// Mongo is a running MongoDB: a replica set of one member, or a mongos.
type Mongo struct {
	URL string // mongodb://host:port/?replicaSet=…
}

// MongoDB returns the shared replica set, starting it on first use.
func MongoDB(t testing.TB) Mongo {
	t.Helper()
	return Mongo{URL: start(t, "mongo")}.awaitPrimary(t)
}

// MongoInstance starts a private replica set with more flags for mongod, such as "oplogSize=1", and removes it when the
// test ends.
func MongoInstance(t testing.TB, flags ...string) Mongo {
	t.Helper()
	return Mongo{URL: instance(t, "mongo", "", flags)}.awaitPrimary(t)
}

// MongoJoin adds a private member to the replica set of a MongoInstance, and waits for its initial sync.
func MongoJoin(t testing.TB, primary Mongo) Mongo {
	t.Helper()
	host := Mongo{URL: instance(t, "mongo", "", []string{"testkit.member"})}.Host(t)
	config := bson.D{{Key: "_id", Value: "rs0"}, {Key: "version", Value: 1000}, {Key: "members", Value: bson.A{
		bson.M{"_id": 0, "host": primary.Host(t)}, bson.M{"_id": 1, "host": host},
	}}}
	admin := primary.Client(t).Database("admin")
	if err := admin.RunCommand(t.Context(), bson.D{{Key: "replSetReconfig", Value: config}}).Err(); err != nil {
		t.Fatalf("add the member %s: %v", host, err)
	}
	member := Mongo{URL: "mongodb://" + host + "/?directConnection=true"}
	admin = member.Client(t).Database("admin")
	Eventually(t, 2*time.Minute, "the initial sync", func() error {
		var hello struct{ Secondary bool }
		err := admin.RunCommand(t.Context(), bson.D{{Key: "hello", Value: 1}}).Decode(&hello)
		if err == nil && !hello.Secondary {
			return errors.New("the member is no secondary yet")
		}
		return err
	})
	return member
}

// MongoCluster starts a private sharded cluster with the shards "a" and "b", and returns its mongos.
func MongoCluster(t testing.TB) Mongo {
	t.Helper()
	member := func(set, role string) string {
		return set + "/" + Mongo{URL: instance(t, "mongo", "", []string{"replSet=" + set, role})}.Host(t)
	}
	config := member("cfg", "configsvr")
	shards := []string{member("a", "shardsvr"), member("b", "shardsvr")}
	router := Mongo{URL: instance(t, "mongo", "", []string{"configdb=" + config})}
	router.URL = "mongodb://" + router.Host(t)
	admin := router.Client(t).Database("admin")
	for _, shard := range shards {
		if err := admin.RunCommand(t.Context(), bson.D{{Key: "addShard", Value: shard}}).Err(); err != nil {
			t.Fatalf("add the shard %s: %v", shard, err)
		}
	}
	return router
}

// awaitPrimary waits until a new replica set has elected its primary.
func (s Mongo) awaitPrimary(t testing.TB) Mongo {
	t.Helper()
	c := s.Client(t)
	defer c.Disconnect(context.Background())
	if err := c.Ping(t.Context(), nil); err != nil {
		t.Fatalf("MongoDB has no primary: %v", err)
	}
	return s
}

// Host returns the host:port of URL.
func (s Mongo) Host(t testing.TB) string {
	t.Helper()
	u, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	return u.Host
}

// Client returns a client that is closed when the test ends.
func (s Mongo) Client(t testing.TB) *mongo.Client {
	t.Helper()
	c, err := mongo.Connect(options.Client().ApplyURI(s.URL).SetServerSelectionTimeout(20 * time.Second))
	if err != nil {
		t.Fatalf("connect to %s: %v", s.URL, err)
	}
	t.Cleanup(func() { _ = c.Disconnect(context.Background()) })
	return c
}

// Database returns an empty database with a name of its own, and drops it when the test ends.
func (s Mongo) Database(t testing.TB) *mongo.Database {
	t.Helper()
	db := s.Client(t).Database(uniqueDatabase())
	t.Cleanup(func() {
		if err := db.Drop(context.Background()); err != nil { // the test's own context has ended by now
			t.Errorf("drop database %s: %v", db.Name(), err)
		}
	})
	return db
}
