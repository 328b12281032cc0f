package mongocdc

import (
	"context"
	"slices"
)

// wholeFeed marks where the transactions of a change stream end. Their events share a time, and none says that it is
// the last. So a transaction is open until the stream has reached a later time, or has nothing more.
type wholeFeed struct {
	feed
	// open is the time of the last transaction. rest is its first part, if that is not returned yet.
	open place
	rest *fed
}

func (f *wholeFeed) next(ctx context.Context) (fed, error) {
	if rest := f.rest; rest != nil {
		f.rest = nil
		return *rest, nil
	}
	got, err := f.feed.next(ctx)
	n := len(got.changes)
	if n == 0 || got.changes[n-1].previous == nil || got.changes[n-1].at == f.open {
		got.partial = got.reached < f.open
		return got, err
	}
	f.open = got.changes[n-1].at
	first := slices.IndexFunc(got.changes, func(c change) bool { return c.at == f.open && c.previous != nil })
	head := fed{changes: got.changes[:first], mark: *got.changes[first].previous, reached: f.open - 1}
	got.changes, got.partial = got.changes[first:], got.reached < f.open
	f.rest = &got
	return head, err
}
