package parked

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestRequestSelectsItsTableAndRow(t *testing.T) {
	for data, want := range map[string]bool{
		`{}`:                         true,
		`{"table":"a"}`:              true,
		`{"table":"b"}`:              false,
		`{"table":"a","key":"id=1"}`: true,
		`{"table":"a","key":"id=2"}`: false,
		`{"table":"b","key":"id=1"}`: false,
	} {
		r, err := DecodeRequest(data)
		if got := r.Selects("a", "id=1"); err != nil || got != want || r.Skips() {
			t.Errorf("%s: selects = %v, skips = %v, error = %v", data, got, r.Skips(), err)
		}
	}
}

func TestDamagedRequestIsRefused(t *testing.T) {
	if r, err := DecodeRequest(`{"action":"skip","table":7}`); err == nil || r.Skips() {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestCutCauseStaysValidText(t *testing.T) {
	got := CutCause("a" + strings.Repeat("é", causeBytesMax))
	if !utf8.ValidString(got) || len(got) > causeBytesMax+utf8.UTFMax {
		t.Errorf("got %d bytes that end with %q", len(got), got[len(got)-4:])
	}
}

func TestAdviceQuotesTheKey(t *testing.T) {
	f := SuspendedRows{Table: "s.t", Count: 2, Row: "name=a b", Cause: "It fails"}.Finding("p")
	if f.Message != "It fails (suspended rows of the table: 2)" ||
		!strings.HasSuffix(f.Fix, "millrace pipeline suspended skip --row-key 'name=a b' p s.t") {
		t.Errorf("got %+v", f)
	}
}
