package misfit

import (
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestCheck(t *testing.T) {
	const null = "<NULL>"
	calendar := connectors.Limits{RealDays: true}
	seconds := connectors.Limits{FirstYear: 1, LastYear: 9999, NearestDay: true, Tick: TickOf(0)}
	millis := connectors.Limits{Tick: TickOf(3), CutsSeconds: true}
	amounts := connectors.Limits{Finite: true, Digits: 5, Scale: 2}
	doubles := connectors.Limits{JSONDoubles: true, JSONDepth: 2}
	for _, c := range []struct {
		limits connectors.Limits
		text   string
		cause  Cause
		want   string
	}{
		{calendar, "2024-02-29 10:00:00", Fits, ""},
		{calendar, "0005-02-29 BC", Fits, ""},
		{calendar, "infinity", Fits, ""},
		{calendar, "0000-00-00 00:00:00.000", ZeroDate, null},
		{calendar, "0000-00-00 10:00:00", OddDay, null},
		{calendar, "1985-00-00", OddDay, null},
		{calendar, "2023-02-29", OddDay, null},
		{seconds, "1985-00-00", Fits, ""},
		{seconds, "9999-12-31 23:59:59.000", Fits, ""},
		{seconds, "infinity", OutOfRange, "9999-12-31 23:59:59"},
		{seconds, "10000-01-01 00:00:00+00", OutOfRange, "9999-12-31 23:59:59"},
		{seconds, "0044-03-15 BC", OutOfRange, "0001-01-01 00:00:00"},
		{seconds, "2020-12-31 23:59:59.5", TooFine, "2021-01-01 00:00:00"},
		{seconds, "9999-12-31 23:59:59.9", TooFine, "9999-12-31 23:59:59"},
		{seconds, ".1.0001", Fits, ""},
		{seconds, "-01:59:59.7", TooFine, "-02:00:00"},
		{millis, "10:00:00.1209", TooFine, "10:00:00.12"},
		{connectors.Limits{DateOnly: true}, "2020-01-02 00:00:00+00", Fits, ""},
		{connectors.Limits{DateOnly: true}, "2020-01-02 00:00:01", TooFine, "2020-01-02"},
		{amounts, "-999.99", Fits, ""},
		{amounts, "1.2300", Fits, ""},
		{amounts, "1.5e2", Fits, ""},
		{amounts, "1.005", TooManyDigits, "1.01"},
		{amounts, "999.995", TooManyDigits, null},
		{amounts, "1e3", TooManyDigits, null},
		{amounts, "NaN", NotFinite, null},
		{connectors.Limits{SignificantDigits: 3}, `[-0.001230, 12300, "1234", 1.23e45]`, Fits, ""},
		{connectors.Limits{SignificantDigits: 3}, `{"a": -10.01}`, TooManyDigits, `{"a": "-10.01"}`},
		{connectors.Limits{NoNUL: true}, "a\x00", NULByte, "a\uFFFD"},
		{connectors.Limits{NoEscapedNUL: true}, `"\\u0000"`, Fits, ""},
		{doubles, `[18446744073709551615, -9223372036854775808, 0.1, 1e300, "0.12345678901234567890"]`, Fits, ""},
		{doubles, `[1, -9223372036854775809]`, InexactJSON, "[1, -9.223372036854776e+18]"},
		{doubles, `[1e400]`, InexactJSON, null},
		{doubles, `[[[]]]`, TooDeep, null},
	} {
		if c.cause == Fits {
			c.want = c.text
		}
		cause, replacement := Check(&c.limits, []byte(c.text))
		if replacement == nil {
			replacement = []byte(null)
		}
		if cause != c.cause || string(replacement) != c.want {
			t.Errorf("%q in %+v: got %q for %q, want %q for %q", c.text, c.limits, replacement, cause, c.want, c.cause)
		}
	}
}

// A column must hold the replacement of a value, and the replacement of JSON must be JSON.
func FuzzReplacements(f *testing.F) {
	for _, text := range []string{
		`[-1.2345, "1e5", 1e400]`, "999.995", "2020-12-31 23:59:59.5", "0044-03-15 BC", "-01:59:59.7", `"\\\u0000"`,
	} {
		f.Add([]byte(text))
	}
	all := []connectors.Limits{
		{SignificantDigits: 3},
		{JSONDoubles: true, JSONDepth: 3},
		{NoEscapedNUL: true},
		{Finite: true, Digits: 5, Scale: 2},
		{RealDays: true, FirstYear: 1, LastYear: 9999, NearestDay: true, Tick: TickOf(0)},
	}
	const forJSON = 3
	f.Fuzz(func(t *testing.T, text []byte) {
		for i, limits := range all {
			cause, replacement := Check(&limits, text)
			if cause == Fits || replacement == nil || i < forJSON && !json.Valid(text) {
				continue
			}
			if again, _ := Check(&limits, replacement); again != Fits || i < forJSON && !json.Valid(replacement) {
				t.Errorf("%+v replaces %q by %q, which is %v", limits, text, replacement, again)
			}
		}
	})
}
