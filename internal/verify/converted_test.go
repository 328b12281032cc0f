package verify

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
)

func TestResultsOfStepsGetInstalledTypes(t *testing.T) {
	for _, c := range []struct {
		from, to    record.Family
		value, want string
	}{
		{record.FamilyChar, record.FamilyUUID, "c4ca4238a0b923820dcc509a6f75849b", "c4ca4238-a0b9-2382-0dcc-509a6f75849b"},
		{record.FamilyInterval, record.FamilyBigInt, "P1DT0.5S", "86400500000"},
	} {
		a, b := &column{Family: c.from}, &column{Family: c.to}
		got := a.render(new(Comparison).pair(a, b), &change.Field{Type: change.Text, Value: []byte(c.value)})
		if string(got) != c.want {
			t.Errorf("%s becomes %s, want %s", c.value, got, c.want)
		}
	}
}
