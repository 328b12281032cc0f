package state_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// by is a command of a user.
func by(user string, c *commandv1.Command) *commandv1.Command {
	c.Author = &commandv1.Author{User: user}
	return c
}

func putBy(user, name string, config map[string]string) *commandv1.Command {
	put := &commandv1.PutConnector{Name: name, Config: config}
	return by(user, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
}

// The history has what users changed, with both configs, and nothing else: no command of the nodes themselves, none
// that was refused, and none that changed nothing.
func TestHistory(t *testing.T) {
	t.Parallel()
	s, index := state.New(), uint64(0)
	apply := func(c *commandv1.Command) {
		index++
		s.Apply(index, c)
	}
	// Change 1.
	apply(putBy("alice", "a", map[string]string{"v": "1"}))
	// The same.
	apply(putBy("alice", "a", map[string]string{"v": "1"}))
	// Nobody's.
	apply(&commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: &commandv1.PutConnector{Name: "b"}}})
	apply(by("bob", &commandv1.Command{Kind: &commandv1.Command_DeleteConnector{DeleteConnector: &commandv1.DeleteConnector{Name: "nothing"}}})) // refused
	// Change 5.
	apply(putBy("bob", "a", map[string]string{"v": "2"}))
	pause := &commandv1.SetTargetState{Name: "a", State: commandv1.TargetState_TARGET_STATE_PAUSED}
	// Change 6.
	apply(by("bob", &commandv1.Command{Kind: &commandv1.Command_SetTargetState{SetTargetState: pause}}))
	// The same.
	apply(by("bob", &commandv1.Command{Kind: &commandv1.Command_SetTargetState{SetTargetState: pause}}))
	apply(by("eve", &commandv1.Command{Kind: &commandv1.Command_DeleteConnector{DeleteConnector: &commandv1.DeleteConnector{Name: "a"}}})) // 8

	var got []string
	for _, c := range s.History() {
		kind := strings.TrimPrefix(c.Kind.String(), "CHANGE_KIND_")
		got = append(got, fmt.Sprint(c.Index, c.Author.User, " ", kind, " ", c.Name, c.Before["v"], ">", c.After["v"], " ",
			int(c.StateBefore), ">", int(c.StateAfter)))
	}
	want := []string{"1alice CREATED a>1 0>1", "5bob CONFIG a1>2 0>0", "6bob STATE a> 1>2", "8eve DELETED a2> 2>0"}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// The history is bounded by number and by size, also after a restart, and keeps a change that alone is too large.
func TestHistoryIsBounded(t *testing.T) {
	t.Parallel()
	s := state.New()
	for i := range uint64(2100) {
		s.Apply(i+1, putBy("alice", "a", map[string]string{"v": fmt.Sprint(i)}))
	}
	if h := s.History(); len(h) != 2000 || h[0].Index != 101 || h[1999].Index != 2100 {
		t.Errorf("%d changes from %d on", len(h), h[0].Index)
	}
	restored, err := state.FromImage(s.Image())
	if err != nil {
		t.Fatal(err)
	}
	s = restored
	for i := range uint64(9) {
		s.Apply(2101+i, putBy("alice", "a", map[string]string{"v": fmt.Sprint(i) + strings.Repeat("x", 1<<20)}))
	}
	// Each has two configs of 1 MB.
	if h := s.History(); len(h) != 1 || h[0].Index != 2109 {
		t.Errorf("%d large changes from %d on", len(h), h[0].Index)
	}
}
