package tables

import (
	"strings"
	"testing"
)

func TestExpandEqualsReplacer(t *testing.T) {
	pairs := []string{"$1", "one", "$10", "ten", "${table}", "${topic}", "${topic}", "订单", "${none}", ""}
	parts := []string{"", "$", "$1", "0", "${table}", "${topic}", "${none}", "${other}", "${", "é"}
	for _, a := range parts {
		for _, b := range parts {
			for _, c := range parts {
				format := a + b + c
				if got, want := Expand(format, pairs...), strings.NewReplacer(pairs...).Replace(format); got != want {
					t.Errorf("%q gives %q, want %q", format, got, want)
				}
			}
		}
	}
}
