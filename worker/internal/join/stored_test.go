package join

import (
	"testing"

	"github.com/millrace/millrace/internal/format/change"
)

func FuzzStoredRow(f *testing.F) {
	f.Add("id", encodeRow(1, 2, change.Row{{Name: "a"}})[:16])
	f.Fuzz(func(t *testing.T, name string, value []byte) {
		_, _ = decodeRow(value)
		want := change.Row{{Name: name, Type: change.Bytes, Value: value}, {Name: "null"}}
		got, err := decodeRow(encodeRow(1, 2, want))
		if e := (edit{old: want, row: got}); err != nil || !e.changesNothing() {
			t.Errorf("%v, %v; want %v", got, err, want)
		}
	})
}

func TestSumOfSpecialNumbers(t *testing.T) {
	var s sum
	for _, x := range []struct {
		value string
		sign  int64
		want  string
	}{
		{"1.5", 1, "1.5"},
		{"NaN", 1, "NaN"},
		{"NaN", -1, "1.5"},
		{"Infinity", 1, "Infinity"},
		{"-Infinity", 1, "NaN"},
		{"Infinity", -1, "-Infinity"},
	} {
		if s.add(&change.Field{Type: change.Decimal, Value: []byte(x.value)}, x.sign); s.text() != x.want {
			t.Errorf("%+v: got %s", x, s.text())
		}
	}
}
