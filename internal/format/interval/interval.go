// Package interval reads the intervals that PostgreSQL prints in ISO 8601.
package interval

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

var fixed = regexp.MustCompile(`^P(?:(-?\d{1,8})D)?(?:T((?:-?[\d.]+[HMS]){1,3}))?$`)

// Micros returns the length of an interval in microseconds. ok is false for other texts, and for an
// interval with years or months, which have no fixed length.
func Micros(text []byte) (us int64, ok bool) {
	m := fixed.FindStringSubmatch(string(text))
	if m == nil {
		return 0, false
	}
	days, _ := strconv.ParseInt(m[1], 10, 64) // the days are optional
	us = days * 86_400e6
	for rest := strings.ToLower(m[2]); rest != ""; {
		end := strings.IndexAny(rest, "hms") + 1
		part, err := time.ParseDuration(rest[:end]) // each part has its own sign
		if err != nil {
			return 0, false
		}
		us, rest = us+part.Microseconds(), rest[end:]
	}
	return us, true
}
