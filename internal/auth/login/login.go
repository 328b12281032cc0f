// Package login knows who may use REST: users with passwords and tokens, from a file.
//
//	# kind name role hash
//	user  alice admin $2y$10$…
//	token ci    read  sha256:5e88…
//	group sales operate:shop,crm-*
//
// A group entry gives a role to the users of an OpenID Connect provider.
//
// Passwords are kept as bcrypt, which is slow on purpose; tokens are long and random, so SHA-256 does. The file is read anew when it has
// changed. A Logins is safe for concurrent use.
package login

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"
)

const (
	tokenHash = "sha256:"
	// lookEvery bounds how often the file is looked at, knownMax how many passwords are remembered as right, waitMax how many wait to be checked (I8).
	lookEvery = time.Second
	knownMax  = 1000
	waitMax   = 32
)

// ErrBusy refuses a password while too many wait to be checked: whoever has the right one tries again.
var ErrBusy = fmt.Errorf("%d other logins are waiting for their password check; try again in a moment, or log in with a token", waitMax)

// account is a line of the file.
type account struct {
	name  string
	grant Grant
	hash  string
}

type accounts struct {
	users  map[string]account // by name
	tokens map[string]account // by hash
	groups map[string]Rights
}

func newAccounts() *accounts {
	return &accounts{map[string]account{}, map[string]account{}, map[string]Rights{}}
}

// Logins are the accounts of a file.
type Logins struct {
	path string
	log  *slog.Logger

	mu     sync.Mutex // guards: what follows, up to checks
	now    *accounts
	stamp  string // of the file that was read last; empty: it could not be
	looked time.Time
	wrong  string // why the file can't be used; empty: it can
	// known are logins that bcrypt has found right, by a hash of user and password: clients send theirs with each request.
	known map[[sha256.Size]byte]bool
	// checks are the logins that are being checked, by the same hash.
	checks map[[sha256.Size]byte]*check

	// slow has room for one password, which is being checked: who guesses takes one processor at the most. waiting has room for those that wait for that.
	slow, waiting chan struct{}
}

// check is one check for all requests that come with the same login meanwhile: a client that opens many connections at once takes one place.
type check struct {
	requests int           // guarded by Logins.mu
	turn     chan struct{} // has room for the request that does it; guards done and right
	done     bool
	right    bool
}

// Load reads the file for the first time; what is wrong with it is an error that names the line.
func Load(path string, log *slog.Logger) (*Logins, error) {
	l := &Logins{
		path: path, log: log, stamp: stamp(path), looked: time.Now(), known: map[[sha256.Size]byte]bool{}, checks: map[[sha256.Size]byte]*check{},
		slow: make(chan struct{}, 1), waiting: make(chan struct{}, waitMax),
	}
	var err error
	l.now, err = read(path)
	return l, err
}

func stamp(path string) string {
	st, err := os.Stat(path)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(st.ModTime().UnixNano(), st.Size())
}

func read(path string) (*accounts, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	out := newAccounts()
	n := 0
	for line := range strings.Lines(string(b)) {
		n++
		if err := out.add(strings.TrimSpace(line)); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", path, n, err)
		}
	}
	if len(out.users)+len(out.tokens)+len(out.groups) == 0 {
		return nil, fmt.Errorf("%s has no entries, so nobody could use the REST API; to create one, run millrace login user", path)
	}
	return out, nil
}

func (a *accounts) add(line string) error {
	if line == "" || strings.HasPrefix(line, "#") {
		return nil
	}
	fields := strings.Fields(line)
	if last := len(fields) - 1; fields[0] == "group" && last >= 2 {
		name := strings.Join(fields[1:last], " ") // directories allow spaces in names
		grant, err := ParseGrant(fields[last])
		a.groups[name] = append(a.groups[name], grant)
		return err
	}
	if len(fields) != 4 {
		return fmt.Errorf("the line has %d fields instead of 4: user|token NAME ROLE HASH, or group NAME ROLE", len(fields))
	}
	grant, err := ParseGrant(fields[2])
	if err != nil {
		return err
	}
	x := account{name: fields[1], grant: grant, hash: fields[3]}
	switch fields[0] {
	case "user":
		if _, err := bcrypt.Cost([]byte(x.hash)); err != nil {
			return errors.New("a user's entry needs the bcrypt hash of the password; to create an entry, run millrace login user")
		}
		if _, twice := a.users[x.name]; twice {
			return fmt.Errorf("user %s occurs twice", x.name)
		}
		a.users[x.name] = x
	case "token":
		if b, err := hex.DecodeString(strings.TrimPrefix(x.hash, tokenHash)); err != nil || len(b) != sha256.Size || !strings.HasPrefix(x.hash, tokenHash) {
			return errors.New("a token's entry needs sha256:HEX; to create an entry, run millrace login token")
		}
		a.tokens[x.hash] = x
	default:
		return fmt.Errorf("%q is not a kind of login; use user, token or group", fields[0])
	}
	return nil
}

// current returns the accounts as the file has them now. A file that has become wrong leaves the last good ones.
func (l *Logins) current() *accounts {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.looked) < lookEvery {
		return l.now
	}
	l.looked = time.Now()
	s := stamp(l.path)
	if s == l.stamp {
		return l.now
	}
	fresh, err := read(l.path)
	if err != nil {
		l.stamp = "" // a right to read it that comes later does not change the stamp
		if err.Error() != l.wrong {
			l.wrong = err.Error()
			l.log.Warn("cannot use the changed login file; the previous logins stay valid", "err", err)
		}
		return l.now
	}
	l.stamp, l.wrong = s, ""
	l.now, l.known = fresh, map[[sha256.Size]byte]bool{}
	l.log.Info("logins reloaded", "users", len(fresh.users), "tokens", len(fresh.tokens))
	return l.now
}

// Who authenticates an Authorization header. The name is empty if the login is wrong. Who fails with ErrBusy, or when
// ctx ends.
func (l *Logins) Who(ctx context.Context, authorization string) (name string, grant Grant, err error) {
	a := l.current()
	kind, value, _ := strings.Cut(authorization, " ")
	value = strings.TrimSpace(value)
	switch {
	case strings.EqualFold(kind, "bearer"):
		x := a.tokens[hashToken(value)]
		return x.name, x.grant, nil
	case strings.EqualFold(kind, "basic"):
		b, bad := base64.StdEncoding.DecodeString(value)
		user, password, ok := strings.Cut(string(b), ":")
		if bad == nil && ok {
			if ok, err = l.right(ctx, a, user, password); ok {
				return user, a.users[user].grant, nil
			}
		}
	}
	return "", Grant{}, err
}

// nobody's hash is compared with where there is no such user, so that the time does not tell who there is.
const nobody = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"

func (l *Logins) right(ctx context.Context, a *accounts, user, password string) (bool, error) {
	hash := cmp.Or(a.users[user].hash, nobody)
	// The hash is part of it: after a change of the password the old one is not known.
	key := sha256.Sum256([]byte(fmt.Sprintf("%q %q %q", user, password, hash)))
	l.mu.Lock()
	if l.known[key] {
		l.mu.Unlock()
		return true, nil
	}
	c := l.checks[key]
	if c == nil {
		c = &check{turn: make(chan struct{}, 1)}
		l.checks[key] = c
	}
	c.requests++
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if c.requests--; c.requests == 0 {
			delete(l.checks, key)
		}
	}()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	if c.done {
		return c.right, nil
	}
	ok, err := l.compare(ctx, hash, password)
	if err != nil {
		return false, err // the next request does it
	}
	c.done, c.right = true, ok && hash != nobody
	if c.right {
		l.remember(key)
	}
	return c.right, nil
}

func (l *Logins) remember(key [sha256.Size]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.known) >= knownMax {
		clear(l.known)
	}
	l.known[key] = true
}

// compare checks a password when its turn comes, unless ctx ends before.
func (l *Logins) compare(ctx context.Context, hash, password string) (bool, error) {
	select {
	case l.waiting <- struct{}{}:
		defer func() { <-l.waiting }()
	default:
		return false, ErrBusy
	}
	select {
	case l.slow <- struct{}{}:
		defer func() { <-l.slow }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil, nil
}

func hashToken(token string) string {
	h := sha256.Sum256([]byte(token))
	return tokenHash + hex.EncodeToString(h[:])
}

// UserLine makes the file's line of a user.
func UserLine(name, role, password string) (string, error) {
	if password == "" {
		return "", errors.New("the password is empty")
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return "", err
	}
	return line("user", name, role, string(hash))
}

// TokenLine makes a token and the file's line of it.
func TokenLine(name, role string) (token, out string, err error) {
	token = "mr_" + rand.Text()
	out, err = line("token", name, role, hashToken(token))
	return token, out, err
}

func line(kind, name, role, hash string) (string, error) {
	out := strings.Join([]string{kind, name, role, hash}, " ")
	if strings.Contains(name, ":") {
		return "", fmt.Errorf("the name %q must not contain a colon", name)
	}
	return out, newAccounts().add(out)
}

// Groups returns those of the groups that the file lists, and their combined rights.
func (l *Logins) Groups(groups []string) (listed []string, rights Rights) {
	a := l.current()
	for _, group := range groups {
		if grants := a.groups[group]; len(grants) > 0 {
			listed, rights = append(listed, group), append(rights, grants...)
		}
	}
	return listed, rights
}
