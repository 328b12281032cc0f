package mongocdc

import (
	"context"
	"errors"
	"regexp"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/internal/network/idle"
)

// A change stream needs short waits, because only an empty response ends a transaction or passes a
// barrier. The driver cannot change the wait of an open stream. So an idle feed rests, while a second
// stream with a long wait listens for the next event. No data comes from that stream: if it fails
// silently, changes are late by restMax at most.
//
// The feeds of the oplog and of a mongos never rest. Their listener only avoids polling the
// collections' definitions. The oplog's cursor can wait longer by itself. A mongos holds an event
// until each shard's wait has ended, so a second stream would delay it twice.

const (
	// defaultAwait is the default of keyAwait. With another value, the feed never rests.
	defaultAwait = 500 * time.Millisecond
	// restMax is the longest time between two reads of a resting feed. They keep its offset young.
	restMax = 15 * time.Second
	// listenFor is the server's wait in each request of the listener.
	listenFor = 30 * time.Second
)

// timeoutOption finds a connection string's timeout. The driver rejects waits that exceed it.
var timeoutOption = regexp.MustCompile(`(?i)[?&;]timeoutMS=`)

// quietAwait returns the server's wait for the next oplog entry after a read without changes.
func (s *settings) quietAwait() time.Duration {
	if !s.rests || timeoutOption.MatchString(s.client.uri) {
		return s.await
	}
	return restMax
}

// listener tells whether the source is idle. It is safe for concurrent use.
type listener struct {
	set    *settings
	client *mongo.Client
	// epoch grows with each event, and whenever one may have been missed.
	epoch atomic.Uint64
	// listening means that the second stream is open, and seesDesigns that it also reports indexes.
	listening, seesDesigns atomic.Bool
	// allowsRest means that the feed may rest while the second stream is open.
	allowsRest atomic.Bool
	// reached is the feed's place, and wanted the latest place for which a goroutine waits.
	reached, wanted atomic.Uint64
	// wake ends the feed's rest. It has room for one.
	wake chan struct{}
}

// hurry keeps the feed reading until it has reached a place.
func (l *listener) hurry(to place) {
	for old := l.wanted.Load(); old < uint64(to) && !l.wanted.CompareAndSwap(old, uint64(to)); {
		old = l.wanted.Load()
	}
	if l.reached.Load() < uint64(to) {
		wake(l.wake)
	}
}

// run listens whenever the feed has had no changes for a while, until ctx ends.
func (l *listener) run(ctx context.Context) error {
	for ctx.Err() == nil {
		from := place(l.reached.Load())
		epoch := l.epoch.Add(1)
		if pause(ctx, idle.After); epoch != l.epoch.Load() {
			continue
		}
		switch h, err := ask(ctx, l.client); {
		case err != nil: // the feed reports it
		case h.mongos() && !l.set.designs:
			<-ctx.Done()
		default:
			l.allowsRest.Store(l.set.rests && !l.set.oplog && !h.mongos())
			l.listen(ctx, from)
			pause(ctx, 2*l.set.await) // the feed passes the event
		}
	}
	return ctx.Err()
}

// listen returns at the first event after a place, or at an error. The feed reports lasting errors.
func (l *listener) listen(ctx context.Context, from place) {
	pipeline := append(l.set.pipeline(nil), bson.D{{Key: "$project", Value: bson.D{{Key: "_id", Value: 1}}}})
	open := func(o *options.ChangeStreamOptionsBuilder) (*mongo.ChangeStream, error) {
		o.SetStartAtOperationTime(new((from + 1).timestamp())).SetMaxAwaitTime(listenFor).SetBatchSize(1)
		return l.set.watch(ctx, l.client, pipeline, o)
	}
	events, err := open(options.ChangeStream().SetShowExpandedEvents(true))
	l.seesDesigns.Store(err == nil)
	if errors.As(err, new(mongo.ServerError)) { // before MongoDB 6
		events, err = open(options.ChangeStream())
	}
	if err != nil {
		return
	}
	defer closeCursor(ctx, events)
	// The driver resumes by itself after a restart, which the feed must examine.
	for id := events.ID(); !events.TryNext(ctx) && events.Err() == nil && id != 0 && events.ID() == id; {
		l.listening.Store(true)
	}
	l.listening.Store(false)
	wake(l.wake)
}

// restingFeed reads seldom while the listener waits for an event.
type restingFeed struct {
	feed
	listener *listener
	// isDrained means that the last read has found nothing.
	isDrained bool
}

func (f *restingFeed) next(ctx context.Context) (fed, error) {
	l := f.listener
	isWatched := l.listening.Load() && l.allowsRest.Load()
	if f.isDrained && isWatched && l.reached.Load() >= l.wanted.Load() {
		select {
		case <-l.wake:
		case <-time.After(restMax):
		case <-ctx.Done():
		}
	}
	got, err := f.feed.next(ctx)
	f.isDrained = err == nil && len(got.changes) == 0 && !got.partial
	l.reached.Store(max(l.reached.Load(), uint64(got.reached)))
	if !f.isDrained {
		l.epoch.Add(1)
		l.listening.Store(false)
	}
	return got, err
}
