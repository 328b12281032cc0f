package clickhousesink

import (
	"strings"
	"testing"
)

func TestMatcherChecksKey(t *testing.T) {
	matcher := &columnMatcher{cfg: parseConfig(t, tokens)}
	for _, c := range []struct {
		order                 string
		partialOldRows, suits bool
	}{
		{"id", true, true},
		{"id val", false, true},
		{"id val", true, false},
		{"val", false, false},
		{"id extra", false, false},
	} {
		tgt := &target{name: "t", names: []string{"id", "val", "extra"}, sorted: true}
		for _, name := range tgt.names {
			tgt.columns = append(tgt.columns, column{name: name, sorting: strings.Contains(c.order, name)})
		}
		if err := matcher.checkKey(tgt, shop("t", "id int", "val int"), c.partialOldRows); (err == nil) != c.suits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
