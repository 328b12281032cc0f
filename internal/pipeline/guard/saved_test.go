package guard

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestSideNames(t *testing.T) {
	long := strings.Repeat("ä", 40)
	for _, name := range []string{"orders", "shop.orders", "", long, "a__saved_1", "a__kept_0123456g"} {
		if IsSideName(name) {
			t.Errorf("%q counts as a table of saved or kept rows", name)
		}
		for _, side := range []string{SavedName(name, "incident"), KeptName(name)} {
			if !IsSideName(side) || len(side) > nameBytesMax || !utf8.ValidString(side) {
				t.Errorf("%q gets the name %q", name, side)
			}
		}
	}
	if SavedName("orders", "a") == SavedName("orders", "b") {
		t.Error("two incidents share a table")
	}
}
