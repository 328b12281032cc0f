package misfit

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

const (
	microsOfSecond = 1_000_000
	dayLength      = len(time.DateOnly)
	momentLayout   = "2006-01-02 15:04:05.999999"
)

// startsWithDay reports whether a text begins as 2024-02-29 does.
func startsWithDay(text []byte) bool {
	return len(text) >= dayLength && text[4] == '-' && text[7] == '-'
}

// IsZeroDate reports whether a text is 0000-00-00, without a time of day or at midnight.
func IsZeroDate(text []byte) bool {
	return startsWithDay(text) && text[0] == '0' && len(bytes.Trim(text, "0-:. TZ")) == 0
}

// isOddDay reports whether a text begins with a day that no calendar has. The year 0 is none either.
func isOddDay(text []byte) bool {
	switch day := text[8:dayLength]; {
	case string(text[:4]) == "0000" || string(text[5:7]) == "00" || string(day) == "00":
		return true
	case string(day) < "29" || bytes.HasSuffix(text, []byte(" BC")): // these have other leap years
		return false
	}
	_, err := time.Parse(time.DateOnly, string(text[:dayLength]))
	return err != nil
}

// yearOf returns the year of a date, in which 1 BC is 0. It is beyond all bounds for infinity.
func yearOf(text []byte) (year int, isKnown bool) {
	const infinite = 1 << 30
	isBC := bytes.HasSuffix(text, []byte(" BC"))
	digits := len(text) - len(bytes.TrimLeft(text, "0123456789"))
	if digits >= 4 && digits <= 7 && len(text) > digits && text[digits] == '-' {
		for _, c := range text[:digits] {
			year = 10*year + int(c-'0')
		}
		if isBC {
			year = 1 - year
		}
		return year, true
	}
	t, err := record.ParseTime(text)
	if t.End != 0 {
		return int(t.End) * infinite, true
	}
	return time.Unix(t.Seconds, 0).UTC().Year(), err == nil
}

func checkTime(l *connectors.Limits, text []byte) (Cause, []byte) {
	if startsWithDay(text) && isOddDay(text) {
		switch {
		case !l.RealDays:
			return Fits, text
		case IsZeroDate(text):
			return ZeroDate, nil
		}
		return OddDay, nil
	}
	if l.LastYear != 0 {
		if year, isKnown := yearOf(text); isKnown && (year < l.FirstYear || year > l.LastYear) {
			return OutOfRange, nearestDay(l, year > l.LastYear)
		}
	}
	switch {
	case l.DateOnly && startsWithDay(text) && len(bytes.Trim(text[dayLength:], "0:. TZ+BC")) > 0:
		return TooFine, text[:dayLength]
	case l.Tick > 1:
		cause, rounded := checkFraction(l, text)
		if cause == Fits || l.LastYear == 0 {
			return cause, rounded
		}
		if year, _ := yearOf(rounded); year > l.LastYear { // the last second has been rounded up
			return cause, nearestDay(l, true)
		}
		return cause, rounded
	}
	return Fits, text
}

// nearestDay returns the first or the last time of a column, so that a condition such as
// valid_to > now() keeps its result.
func nearestDay(l *connectors.Limits, isLate bool) []byte {
	if !l.NearestDay {
		return nil
	}
	t := time.Date(l.FirstYear, 1, 1, 0, 0, 0, 0, time.UTC)
	if isLate {
		t = time.Date(l.LastYear+1, 1, 1, 0, 0, 0, 0, time.UTC).Add(-time.Duration(max(l.Tick, 1)) * time.Microsecond)
	}
	if l.DateOnly {
		return t.AppendFormat(nil, time.DateOnly)
	}
	return t.AppendFormat(nil, momentLayout)
}

// checkFraction takes a time of day, with or without a date.
func checkFraction(l *connectors.Limits, text []byte) (Cause, []byte) {
	seconds, fraction, hasFraction := bytes.Cut(text, []byte("."))
	if !hasFraction || bytes.IndexByte(seconds, ':') < 0 || bytes.IndexByte(fraction, '.') >= 0 {
		return Fits, text
	}
	suffix := bytes.TrimLeft(fraction, "0123456789")
	fraction = fraction[:len(fraction)-len(suffix)]
	var micros int64
	for i := range len("000000") {
		if micros *= 10; i < len(fraction) {
			micros += int64(fraction[i] - '0')
		}
	}
	if micros%l.Tick == 0 {
		return Fits, text
	}
	if !l.CutsSeconds {
		micros += l.Tick / 2
	}
	micros -= micros % l.Tick
	rounded := string(seconds)
	if micros == microsOfSecond {
		rounded = nextSecond(rounded)
	} else if micros > 0 {
		rounded += strings.TrimRight(fmt.Sprintf(".%06d", micros), "0")
	}
	return TooFine, append([]byte(rounded), suffix...)
}

// nextSecond moves a time without a fraction away from zero. MySQL's TIME can be negative.
func nextSecond(text string) string {
	if t, err := time.Parse(time.DateTime, text); err == nil {
		return t.Add(time.Second).Format(time.DateTime)
	}
	var hours, minutes, seconds int
	clock := strings.TrimPrefix(text, "-")
	if _, err := fmt.Sscanf(clock, "%d:%d:%d", &hours, &minutes, &seconds); err != nil {
		return text
	}
	n := 3600*hours + 60*minutes + seconds + 1
	return fmt.Sprintf("%s%02d:%02d:%02d", text[:len(text)-len(clock)], n/3600, n/60%60, n%60)
}

// TickOf returns connectors.Limits.Tick for a column with some digits of a second.
func TickOf(digits int) int64 {
	tick := int64(microsOfSecond)
	for range min(digits, 6) {
		tick /= 10
	}
	return tick
}
