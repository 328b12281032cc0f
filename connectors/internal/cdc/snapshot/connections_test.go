package snapshot

import (
	"errors"
	"testing"
)

func TestPoolReplacesOnlyFailedConnections(t *testing.T) {
	r := newRig(t, Begin(false))
	pools := r.snap.conns
	for _, want := range []error{nil, nil, ErrChanged, nil} {
		err := pools.withConn(t.Context(), pools.idle, func(*Conn[name, place, name]) error { return want })
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	if r.dials != 2 {
		t.Fatalf("opened %d connections, want 2", r.dials)
	}
}
