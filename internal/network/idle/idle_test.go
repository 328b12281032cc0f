package idle

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestSchedule(t *testing.T) {
	s, now := Schedule{Every: 5 * time.Second}, time.Unix(0, 0)
	for _, minute := range []struct {
		name        string
		eachSecond  func()
		least, most int
	}{
		{"idle", func() {}, 12, 12},
		{"busy neighbour", s.NoteHint, 13, 20},
		{"active", func() { s.NoteActivity(now) }, 60, 60},
		{"just idle", func() {}, 13, 20},
		{"idle again", func() {}, 12, 12},
	} {
		probes := 0
		for range 60 {
			now = now.Add(time.Second)
			if minute.eachSecond(); s.Take(now) {
				probes++
			}
		}
		if probes < minute.least || probes > minute.most {
			t.Errorf("%s: %d probes, want %d to %d", minute.name, probes, minute.least, minute.most)
		}
	}
	if s.NoteHint(); !s.Take(now) || s.Take(now) {
		t.Error("a rare hint must cause one probe at once")
	}
}

func TestGate(t *testing.T) {
	g, now := Gate{}, time.Unix(0, 0)
	if !g.Needs(now, "") {
		t.Error("the first check is skipped")
	}
	g.Pass(now, "a")
	if g.Needs(now.Add(time.Minute), "a") || !g.Needs(now, "b") || !g.Needs(now.Add(CheckEvery), "a") {
		t.Error("only a recent check with the same probe may be skipped")
	}
}

func TestConn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins, open, lostUpTo int
		var refusal error
		k := NewConn(func(context.Context) (int, error) {
			if refusal == nil {
				logins, open = logins+1, open+1
			}
			return logins, refusal
		}, func(int) { open-- }, func(_ int, err error) bool { return errors.Is(err, io.EOF) })
		query := func(c int) error {
			if c <= lostUpTo {
				return io.EOF
			}
			return nil
		}
		use := func(name string, f func(int) error, wantLogins, wantOpen int) {
			if err := k.Use(t.Context(), f); err != nil || logins != wantLogins || open != wantOpen {
				t.Fatalf("%s: %d logins, %d open, error %v", name, logins, open, err)
			}
		}
		use("first use", query, 1, 1)
		use("second use", query, 1, 1)
		lostUpTo = 1
		use("after a restart", query, 2, 1)
		use("beside a blocked user", func(int) error { return k.Use(t.Context(), query) }, 3, 1)
		refusal = errors.New("wrong password")
		if k.Renew(t.Context()) == nil {
			t.Error("Renew hides a refused login")
		}
		use("after a refused login", query, 3, 1)
		refusal = nil
		if err := k.Ask(t.Context(), func(ctx context.Context, c int) error {
			if c <= 3 {
				<-ctx.Done()
			}
			return ctx.Err()
		}); err != nil {
			t.Errorf("a silent connection is not replaced: %v", err)
		}
		use("closed during a use", func(int) error { k.Close(); return nil }, 4, 0)
	})
}
