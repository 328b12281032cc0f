package verify

import "testing"

func TestParseCollations(t *testing.T) {
	for name, want := range map[string]Collation{
		"utf8mb4_0900_ai_ci": {true, true, false}, "utf8mb4_0900_as_ci": {true, false, false}, "utf8mb4_0900_bin": {},
		"utf8mb4_general_ci": {true, true, true}, "utf8mb4_bin": {false, false, true},
		"utf8mb4_uca1400_nopad_ai_cs": {false, true, false},
	} {
		if got := parseMySQLCollation(name); got != want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
	for locale, want := range map[string]Collation{
		"und": {}, "und-u-ks-level2": {IgnoresCase: true}, "und-u-kc-ks-level1": {IgnoresAccents: true},
	} {
		if got := parseICULocale(locale); got != want {
			t.Errorf("%s: got %+v", locale, got)
		}
	}
}
