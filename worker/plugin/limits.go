package plugin

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
)

// Limits bound what a process and those that it starts may take. Zero values bound nothing.
type Limits struct {
	// Memory is how many bytes they may hold, resident and together; more kills them.
	Memory int64
	// CPU is how many processors they may keep busy, on average over a tenth of a second; more stops them until the average is kept.
	CPU float64
	// Files is how many files each of them may have open.
	Files int
	// Processes is how many processes and threads User may have, all of that user's on the machine counted. It needs a User.
	Processes int
	// User runs them as somebody else: a name, or UID or UID:GID. Only root can.
	User string
}

// identity is whom a process runs as.
type identity struct {
	uid, gid uint32
	groups   []uint32
	name     string
	home     string // empty: the process's own directory
}

// errNotRoot: the node may not run processes as somebody else.
var errNotRoot = configdef.Errorf("only a node that runs as root can run functions as another user; start it as "+
	"root, or remove %s", configdef.Ref("function.user"))

// resolve looks the user up; nil: the process runs as the node does.
func (l Limits) resolve() (*identity, error) {
	if l.User == "" {
		return nil, nil
	}
	id, err := lookup(l.User)
	if err != nil {
		return nil, fmt.Errorf("function.user %q: %w", l.User, err)
	}
	me := os.Geteuid()
	if int(id.uid) == me {
		return nil, nil
	}
	if me != 0 {
		return nil, fmt.Errorf("function.user %q: %w", l.User, errNotRoot)
	}
	return id, nil
}

// Own reports whether functions of this user run as the node itself does.
func Own(user string) (bool, error) {
	id, err := Limits{User: user}.resolve()
	return id == nil, err
}

func lookup(name string) (*identity, error) {
	uidText, gidText, both := strings.Cut(name, ":")
	if uid, err := strconv.ParseUint(uidText, 10, 32); err == nil {
		id := &identity{uid: uint32(uid), gid: uint32(uid), name: name}
		if u, err := user.LookupId(uidText); err == nil {
			if id, err = identityOf(u); err != nil {
				return nil, err
			}
		}
		if both {
			gid, err := strconv.ParseUint(gidText, 10, 32)
			if err != nil {
				return nil, fmt.Errorf("the group %q is not a number", gidText)
			}
			id.gid, id.groups = uint32(gid), nil
		}
		return id, nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("this machine does not have this user: %w", err)
	}
	return identityOf(u)
}

func identityOf(u *user.User) (*identity, error) {
	id := &identity{name: u.Username}
	if info, err := os.Stat(u.HomeDir); err == nil && info.IsDir() {
		id.home = u.HomeDir
	}
	all, err := u.GroupIds()
	if err != nil {
		all = nil // its own group is enough
	}
	for i, text := range append([]string{u.Uid, u.Gid}, all...) {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("the user's ids are not numbers: %q", text)
		}
		switch i {
		case 0:
			id.uid = uint32(n)
		case 1:
			id.gid = uint32(n)
		default:
			id.groups = append(id.groups, uint32(n))
		}
	}
	return id, nil
}

// burst is for how long a process that was idle may take more than its share.
const burst = 100 * time.Millisecond

// throttle is an account of processor time: it grows with time, and what is used is taken off.
type throttle struct {
	share  float64 // processors
	credit time.Duration
}

// step reports whether the process is to stand still, given the time since the last step and what was used in it.
func (t *throttle) step(elapsed, used time.Duration) bool {
	t.credit += time.Duration(t.share*float64(elapsed)) - used
	t.credit = min(t.credit, time.Duration(t.share*float64(burst)))
	return t.credit < 0
}
