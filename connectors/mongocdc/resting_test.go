package mongocdc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/internal/dev/testkit"
)

type emptyFeed struct{ feed }

func (emptyFeed) next(context.Context) (fed, error) { return fed{reached: 5}, nil }

func TestRestingFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &listener{wake: make(chan struct{}, 1)}
		f := &restingFeed{feed: emptyFeed{}, listener: l, isDrained: true}
		rests := func(name string, want time.Duration) {
			began := time.Now()
			if _, err := f.next(t.Context()); err != nil || time.Since(began) != want {
				t.Errorf("%s: the feed rests for %v, error %v", name, time.Since(began), err)
			}
		}
		rests("without a listener", 0)
		l.listening.Store(true)
		rests("with a listener for designs only", 0)
		l.allowsRest.Store(true)
		l.hurry(5)
		rests("idle", restMax)
		time.AfterFunc(time.Second, func() { l.hurry(6) })
		rests("until a barrier", time.Second)
		rests("before the barrier's place", 0)
	})
}

// The cursor waits longer than the test, so only the server's answer to a new entry ends a read.
func TestOplogEntryEndsTheWait(t *testing.T) {
	t.Parallel()
	srv := testkit.MongoDB(t)
	db, neighbour := srv.Database(t), srv.Database(t)
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	set, _ := parseSettings(config(srv, db.Name(), "oplog"))
	set.await = time.Hour
	client := must[*mongo.Client](t)(set.client.connect())
	defer client.Disconnect(t.Context())
	f := &oplogFeed{set: set, client: client, at: must[mark](t)(newestEntry(ctx, client))}
	defer f.close(t.Context())
	fill(t, neighbour.Collection("busy"), 1)
	// The driver rejects a wait beyond the context's deadline.
	read, stop := context.WithCancel(t.Context())
	defer context.AfterFunc(ctx, stop)()
	defer stop()
	before := f.at.ts
	if got := must[fed](t)(f.next(read)); got.reached <= before || len(got.changes) > 0 {
		t.Errorf("after a neighbour's write at %v, the feed returns %+v", before, got)
	}
}
