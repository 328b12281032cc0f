package config

import (
	"fmt"
	"strings"
	"testing"
)

func FuzzSweepRates(f *testing.F) {
	const refused = "map[]"
	known := map[string]string{
		"7, DB:1 = 8,[::1]:2=9": "map[:7 db:1:8 localhost:2:9]",
		"0":                     refused, "db=5": refused, "2,500": refused, "db:1=fast": refused,
	}
	for text := range known {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		rates, err := parseSweepRates(strings.Split(text, ","))
		if want, ok := known[text]; ok && (fmt.Sprint(rates) != want || (err != nil) != (want == refused)) {
			t.Errorf("got %v, %v; want %s", rates, err, want)
		}
		for server, rate := range rates {
			if rate < 1 {
				t.Errorf("server %q has the rate %d", server, rate)
			}
		}
	})
}
