package clickhousesink

import "testing"

// The server drops an insert whose token it knows, so only a repeated batch may repeat a token.
func TestTokensDiffer(t *testing.T) {
	from, seen := &partition{base: 1}, map[string]bool{}
	rows := []row{
		{from: from},
		{from: from, offset: 1},
		{from: from, nth: 1},
		{from: from, deleted: true},
		{from: &partition{base: 2}},
	}
	for _, names := range [][2]string{{"c", "t"}, {"c", "u"}, {"d", "t"}} {
		encoder := &blockEncoder{connector: names[0]}
		for _, r := range rows {
			first := encoder.token(names[1], []row{r})
			r.index++ // a retry can have the record at another index
			if again := encoder.token(names[1], []row{r}); seen[first] || again != first {
				t.Errorf("%v, %+v: token %s, then %s; used before: %t", names, r, first, again, seen[first])
			}
			seen[first] = true
		}
	}
}
