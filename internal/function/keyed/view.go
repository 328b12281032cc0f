package keyed

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"time"
)

// View is a Store with writes that may still be discarded. It belongs to one goroutine.
type View struct {
	store  *Store
	writes map[string][]byte
}

// View returns a view without writes of its own.
func (s *Store) View() *View { return &View{s, map[string][]byte{}} }

// Get returns a key's value, or nil.
func (v *View) Get(key string) []byte {
	if value, ok := v.writes[key]; ok {
		return value
	}
	return v.store.Get(key)
}

// Put writes entries to the view only.
func (v *View) Put(entries ...Entry) {
	for _, e := range entries {
		v.writes[e.Key] = e.Value
	}
}

// Access tells a function which state its task offers.
type Access struct {
	// Enabled is set if the task has state.
	Enabled bool
	// View is set during a call of the current version. Canaries and shadows get none.
	View *View
}

type accessKey struct{}

// With returns a context that carries a.
func With(ctx context.Context, a Access) context.Context {
	return context.WithValue(ctx, accessKey{}, a)
}

// From returns the context's Access. It reports false outside a task.
func From(ctx context.Context) (Access, bool) {
	a, ok := ctx.Value(accessKey{}).(Access)
	return a, ok
}

// A function's state is stored as {"expires_ms":N,"value":JSON}, so that people can read the changelog. A value
// without an expiry lacks the first member.
const expiresPrefix, valuePrefix, lastingPrefix = `{"expires_ms":`, `,"value":`, `{"value":`

// Wrap returns the stored form of a function's JSON value. An expiry of 0 means never.
func Wrap(value []byte, expiresMS int64) []byte {
	if expiresMS == 0 {
		return slices.Concat([]byte(lastingPrefix), value, []byte("}"))
	}
	out := append(make([]byte, 0, len(value)+40), expiresPrefix...)
	out = append(strconv.AppendInt(out, expiresMS, 10), valuePrefix...)
	return append(append(out, value...), '}')
}

// Expires reports whether a stored form has an expiry.
func Expires(stored []byte) bool { return bytes.HasPrefix(stored, []byte(expiresPrefix)) }

// Unwrap returns the value of a stored form, or nil if there is none or it has expired.
func Unwrap(stored []byte, now time.Time) []byte {
	if !Expires(stored) {
		return bytes.TrimSuffix(bytes.TrimPrefix(stored, []byte(lastingPrefix)), []byte("}"))
	}
	head, value, _ := bytes.Cut(bytes.TrimPrefix(stored, []byte(expiresPrefix)), []byte(valuePrefix))
	if ms, err := strconv.ParseInt(string(head), 10, 64); err != nil || ms <= now.UnixMilli() {
		return nil
	}
	return bytes.TrimSuffix(value, []byte("}"))
}
