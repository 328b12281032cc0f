package mongocdc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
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
		l.hurry(5)
		rests("idle", restMax)
		time.AfterFunc(time.Second, func() { l.hurry(6) })
		rests("until a barrier", time.Second)
		rests("before the barrier's place", 0)
	})
}
