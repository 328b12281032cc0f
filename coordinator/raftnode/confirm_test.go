package raftnode

import "testing"

func TestMajorityNeedsLaterRequests(t *testing.T) {
	t.Parallel()
	members := []Member{{ID: "self", Voter: true}, {ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "learner"}}
	for name, test := range map[string]struct {
		from    string
		contact contact
		want    bool
	}{
		"a later request":                       {"a", contact{term: 7, request: 11}, true},
		"a late response to an earlier request": {"a", contact{term: 7, request: 10}, false},
		"another term":                          {"a", contact{term: 6, request: 11}, false},
		"a learner":                             {"learner", contact{term: 7, request: 11}, false},
	} {
		var c contacts
		c.record(test.from, test.contact)
		if got, _ := c.hasMajority(members, "self", 7, 10); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
