package guard

import "testing"

func FuzzParseMark(f *testing.F) {
	for _, value := range []string{"", "log", "log G1", " G1", "user 7", "keep", "LOG", "later x"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		m := ParseMark(value)
		if again := ParseMark(m.String()); again != m {
			t.Errorf("%q is %+v, and after a round trip %+v", value, m, again)
		}
		if isLog := value == "log" || value == "log "; m.IsUnbrokenLog() != isLog {
			t.Errorf("%q: IsUnbrokenLog() = %t", value, !isLog)
		}
	})
}
