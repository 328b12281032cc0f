package collation

import "testing"

func TestDecide(t *testing.T) {
	plain, citext := Rules{}, Rules{IsCitext: true}
	loose := Rules{Collation: "nondeterministic:@colStrength=secondary"}
	printed := Rules{Collation: "nondeterministic:und-u-ks-level2"}
	for name, c := range map[string]struct {
		want, have, given Rules
		action            Action
	}{
		"new column":                {citext, plain, plain, Change},
		"user's choice":             {plain, citext, plain, Leave},
		"user's equal choice":       {citext, citext, plain, Keep},
		"source has become strict":  {plain, loose, loose, Change},
		"server's spelling":         {loose, printed, loose, Keep},
		"reset by a new type":       {loose, plain, loose, Change},
		"default in other spelling": {RulesOf("text", "locale:en_US.UTF-8", "locale:en_US.utf8"), plain, plain, Keep},
	} {
		if got := Decide(c.want, c.have, c.given); got != c.action {
			t.Errorf("%s: the action is %d, want %d", name, got, c.action)
		}
	}
}
