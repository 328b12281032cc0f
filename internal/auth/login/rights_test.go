package login

import (
	"regexp"
	"strings"
	"testing"
)

func TestGrantsDoNotMix(t *testing.T) {
	rights := Rights{{Operate, []string{"shop"}}, {Records, []string{"crm-*"}}}
	if !rights.On(Control, "shop.source.1") || rights.On(Control, "shopping") || rights.On(Control, "crm-a") ||
		rights.On(SeeRecords, "shop") || rights.Everywhere(SeeStatus) {
		t.Error("a grant covers the wrong names")
	}
	for _, bad := range []string{"admin:shop", "read:", "read:a,,b", "boss"} {
		if _, err := ParseGrant(bad); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func FuzzPatterns(f *testing.F) {
	f.Add("a*b*b", "ab")
	f.Add("*/[x],b", "a/[x].c")
	f.Fuzz(func(t *testing.T, list, name string) {
		expression := strings.NewReplacer(`\*`, ".*", ",", "|").Replace(regexp.QuoteMeta(list))
		re, reErr := regexp.Compile(`(?s)^(` + expression + `)(\..*)?$`)
		grant, err := ParseGrant("read:" + list)
		name = strings.ToValidUTF8(name, "")
		if err == nil && reErr == nil && (Rights{grant}).On(SeeStatus, name) != re.MatchString(name) {
			t.Errorf("%q and %s disagree on %q", list, re, name)
		}
	})
}
