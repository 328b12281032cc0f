package interval

import (
	"fmt"
	"testing"
)

func FuzzMicros(f *testing.F) {
	f.Add([]byte("P1M"), int16(-1), int16(3), uint16(7))
	f.Fuzz(func(t *testing.T, other []byte, days, hours int16, us uint16) {
		if got, ok := Micros(other); !ok && got != 0 {
			t.Errorf("%q is refused with %d", other, got)
		}
		text := fmt.Appendf(nil, "P%dDT%dH-0.%06dS", days, hours, us)
		if got, ok := Micros(text); !ok || got != (int64(days)*24+int64(hours))*3600e6-int64(us) {
			t.Errorf("%s has %d microseconds", text, got)
		}
	})
}
