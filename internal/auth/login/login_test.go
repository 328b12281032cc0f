package login

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func write(t *testing.T, path string, lines ...string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("# who\n\n"+strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestWho(t *testing.T) {
	path := filepath.Join(t.TempDir(), "logins")
	alice, err := UserLine("alice", "admin", "pa:ss")
	if err != nil {
		t.Fatal(err)
	}
	token, ci, err := TokenLine("ci", "read")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(alice+ci, "pa:ss") || strings.Contains(ci, token) {
		t.Errorf("the file would hold secrets: %s, %s", alice, ci)
	}
	write(t, path, alice, ci)
	l, err := Load(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	is := func(header, name string, role Role) {
		t.Helper()
		if n, r, err := l.Who(t.Context(), header); n != name || r.Role != role || err != nil {
			t.Errorf("%q is %q with role %v, %v, want %q with %v", header, n, r, err, name, role)
		}
	}
	for range 2 { // the second time it is known
		is(basic("alice", "pa:ss"), "alice", Admin)
		is("bearer "+token, "ci", Read)
	}
	for _, bad := range []string{
		"", "Basic", "Basic !", "Bearer ", "Bearer x", "Digest x", basic("alice", "pa"), basic("bob", "pa:ss"),
		"Basic " + base64.StdEncoding.EncodeToString([]byte("alice")), "Bearer " + hashToken(token), "Basic " + token,
	} {
		is(bad, "", None)
	}
	// A changed file counts, what was known no more; a wrong one leaves the last good one.
	again, err := UserLine("alice", "read", "other")
	if err != nil {
		t.Fatal(err)
	}
	change := func(lines ...string) {
		write(t, path, lines...)
		l.looked = time.Time{}
		l.stamp = ""
	}
	change(again)
	is(basic("alice", "pa:ss"), "", None)
	is(basic("alice", "other"), "alice", Read)
	is("Bearer "+token, "", None)
	change("user alice")
	is(basic("alice", "other"), "alice", Read)
}

// A file that can't be used is looked at again though neither its time nor its size has changed: so it is when only its rights are mended.
func TestMendedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "logins")
	token, line, err := TokenLine("a", "read")
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, line)
	var log strings.Builder
	l, err := Load(path, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	at := time.Now().Add(time.Minute)
	for _, x := range []struct{ old, now, want string }{{" read ", " boss ", "a"}, {" read ", " boss ", "a"}, {" a ", " b ", "b"}} {
		write(t, path, strings.Replace(line, x.old, x.now, 1))
		if err := os.Chtimes(path, at, at); err != nil {
			t.Fatal(err)
		}
		l.looked = time.Time{}
		if name, _, err := l.Who(t.Context(), "Bearer "+token); name != x.want || err != nil {
			t.Errorf("with %q for %q the token is %q's, %v, want %q", x.now, x.old, name, err, x.want)
		}
	}
	if n := strings.Count(log.String(), "cannot use the changed login file"); n != 1 {
		t.Errorf("told %d times:\n%s", n, log.String())
	}
}

// Who guesses passwords keeps nobody out: those whose clients have gone are not checked, and only so many wait.
func TestGuesses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "logins")
	alice, err := UserLine("alice", "admin", "right")
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, alice)
	l, err := Load(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l.slow <- struct{}{} // a check that takes its time
	clients, leave := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for i := range waitMax {
		all.Go(func() {
			_, role, err := l.Who(clients, basic("alice", fmt.Sprint("wrong", i)))
			if role.Role != None || !errors.Is(err, context.Canceled) {
				t.Errorf("a client that has gone: role %v, %v", role, err)
			}
		})
	}
	for len(l.waiting) < waitMax {
		time.Sleep(time.Millisecond)
	}
	if _, role, err := l.Who(t.Context(), basic("alice", "right")); role.Role != None || !errors.Is(err, ErrBusy) {
		t.Errorf("one more than may wait: role %v, %v", role, err)
	}
	leave()
	all.Wait()
	<-l.slow
	if _, role, err := l.Who(t.Context(), basic("alice", "right")); role.Role != Admin || err != nil {
		t.Errorf("afterwards: role %v, %v", role, err)
	}
}

// One login that comes with many requests at once takes one place of those that wait, and the request that has it may end without the others.
func TestManyRequests(t *testing.T) {
	path := filepath.Join(t.TempDir(), "logins")
	alice, err := UserLine("alice", "admin", "right")
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, alice)
	l, err := Load(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l.slow <- struct{}{} // a check that takes its time
	first, leave := context.WithCancel(t.Context())
	var all sync.WaitGroup
	all.Go(func() {
		if _, _, err := l.Who(first, basic("alice", "right")); !errors.Is(err, context.Canceled) {
			t.Errorf("the one that has gone: %v", err)
		}
	})
	for len(l.waiting) < 1 {
		time.Sleep(time.Millisecond)
	}
	const requests = waitMax + 8
	var answered atomic.Int32
	for range requests {
		all.Go(func() {
			defer answered.Add(1)
			name, role, err := l.Who(t.Context(), basic("alice", "right"))
			if name != "alice" || role.Role != Admin || err != nil {
				t.Errorf("%q with role %v, %v", name, role, err)
			}
		})
	}
	waiting := func() (n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, c := range l.checks {
			n += c.requests
		}
		return n
	}
	for waiting() < requests+1 && answered.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	leave()
	<-l.slow
	all.Wait()
	if len(l.checks) > 0 {
		t.Errorf("%d checks are left", len(l.checks))
	}
}

// What is wrong with the file is said with its line and the way out.
func TestLoad(t *testing.T) {
	for line, want := range map[string]string{
		"":                       "has no entries",
		"user bob admin":         "line 3: the line has 3 fields instead of 4",
		"user bob boss x":        `line 3: "boss" is not a role; use read, records, operate or admin`,
		"user bob admin secret":  "line 3: a user's entry needs the bcrypt hash of the password; to create an entry, run millrace login user",
		"token ci read secret":   "line 3: a token's entry needs sha256:HEX; to create an entry, run millrace login token",
		"robot x read sha256:00": `line 3: "robot" is not a kind of login`,
	} {
		path := filepath.Join(t.TempDir(), "logins")
		write(t, path, line)
		if _, err := Load(path, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want …%s…", line, err, want)
		}
	}
	if _, err := Load("/nope", slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "/nope") {
		t.Errorf("no file: %v", err)
	}
}
