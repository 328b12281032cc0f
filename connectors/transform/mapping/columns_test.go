package mapping

import (
	"fmt"
	"testing"
)

func TestChangedColumns(t *testing.T) {
	for text, want := range map[string]string{
		`{'value': value.rows(r, has(r.a) ? r.change('a', sha256(r.a)) : r)}`:        "[a] true",
		`{'value': value.rows(x, x.without(['a', 'b']).with({'c': x.d}))}`:           "[c a b] true",
		`topic == 't' ? {'key': key, 'value': value.rows(r, r.without('a'))} : keep`: "[a] true",
		`topic == 't' ? drop : {'value': value.rows(r, r.without('a'))}`:             "[a] false",
		`{'value': value.rows(r, r.without(r.name))}`:                                "[] false",
		`{'value': value.rows(r, {'a': r.a})}`:                                       "[] false",
		`row.change('a', '*').without('b')`:                                          "[b a] true",
		`row.n > 1 ? row.without('a') : drop`:                                        "[a] false",
		`row.n > 1`:                                                                  "[] false",
		`{'topic': 'other'}`:                                                         "[] false",
		`value.data[0].a == '1'`:                                                     "[] false",
		`{'value':`:                                                                  "[] false",
	} {
		if got := fmt.Sprint(ChangedColumns(text)); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
