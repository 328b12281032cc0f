package value

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

const (
	microsOfSecond = 1_000_000
	microsOfDay    = 24 * 60 * 60 * microsOfSecond
)

func (v Value) isInfinite() bool { return v.n == record.InfinityMax || v.n == record.InfinityMin }

// parseDay reads a Date, DateTime or Instant.
func (t *Type) parseDay(text string) (Value, bool) {
	parsed, err := record.ParseTime([]byte(text))
	if err != nil {
		return t.parseOddDay(text)
	}
	v := Value{typ: t, n: parsed.Micros()}
	switch {
	case parsed.End != 0:
		return v, true
	case t.Kind == Instant && !parsed.Zoned:
		v.n, err = t.instantAt(v.n)
	case t.Kind != Instant && parsed.Zoned && t.isPostgres(): // it ignores the offset
		v.n += int64(parsed.Offset) * microsOfSecond
	case t.Kind != Instant && parsed.Zoned:
		v.n, err = t.clockAt(v.n)
	}
	if t.Kind == Date {
		v.n = startOfDay(v.n)
	}
	return v, err == nil
}

func startOfDay(us int64) int64 { return us - (us%microsOfDay+microsOfDay)%microsOfDay }

var oddDay = regexp.MustCompile(`^(\d{4})-(0\d|1[0-2])-([0-2]\d|3[01])(?:[ T](\d\d:\d\d:\d\d(?:\.\d+)?)Z?)?$`)

// parseOddDay reads the dates of MySQL that no calendar has.
func (t *Type) parseOddDay(text string) (Value, bool) {
	m := oddDay.FindStringSubmatch(text)
	if m == nil || t.isPostgres() {
		return Value{}, false
	}
	year, _ := strconv.Atoi(m[1]) // the pattern has only digits
	month, _ := strconv.Atoi(m[2])
	if month > 0 && m[3] != "00" {
		month++
	}
	next := time.Date(year, time.Month(max(month, 1)), 1, 0, 0, 0, 0, time.UTC)
	return Value{typ: t, text: text, n: next.UnixMicro(), isOddDay: true}, true
}

// oddText returns one spelling for equal odd days. The spellings sort as the days do.
func (v Value) oddText() string {
	m := oddDay.FindStringSubmatch(v.text)
	clock, _ := parseClock(cmp.Or(m[4], "00:00:00"))
	return fmt.Sprintf("%s-%s-%s %011d", m[1], m[2], m[3], clock)
}

// OddDay returns the year, month and day of a date that no calendar has, and its Time of day.
func (v Value) OddDay() (day [3]int, clock Value, isOdd bool) {
	if !v.isOddDay {
		return day, clock, false
	}
	m := oddDay.FindStringSubmatch(v.text)
	for i := range day {
		day[i], _ = strconv.Atoi(m[i+1]) // the pattern has only digits
	}
	return day, Plain(Time).Read(cmp.Or(m[4], "00:00:00")), true
}

func compareDays(a, b Value) int {
	switch {
	case a.n != b.n || !a.isOddDay && !b.isOddDay:
		return cmp.Compare(a.n, b.n)
	case !b.isOddDay:
		return -1
	case !a.isOddDay:
		return 1
	}
	return strings.Compare(a.oddText(), b.oddText())
}

// clockAt returns the source's local time at an instant.
func (s Source) clockAt(instant int64) (int64, error) {
	zone, err := s.Location()
	if err != nil {
		return 0, err
	}
	return instant + offsetAt(zone, instant), nil
}

func offsetAt(zone *time.Location, instant int64) int64 {
	_, seconds := time.UnixMicro(instant).In(zone).Zone()
	return int64(seconds) * microsOfSecond
}

// instantAt reverses clockAt. As in PostgreSQL, a repeated hour is the later one, and a skipped hour
// has the earlier offset. time.Date does not promise a choice.
func (s Source) instantAt(clock int64) (int64, error) {
	zone, err := s.Location()
	if err != nil {
		return 0, err
	}
	if later := offsetAt(zone, clock+microsOfDay); offsetAt(zone, clock-later) == later {
		return clock - later, nil
	}
	return clock - offsetAt(zone, clock-microsOfDay), nil
}

// convertDay converts between Date, DateTime and Instant. The column of the two has the zone.
func (t *Type) convertDay(v Value) (_ Value, err error) {
	source := cmp.Or(v.typ.Source, t.Source)
	switch {
	case v.isOddDay:
		v.typ = t
		if t.Kind == Date {
			v.text = v.text[:len(time.DateOnly)]
		}
		return v, nil
	case v.isInfinite():
		return Value{typ: t, n: v.n}, nil
	case t.Kind == Instant && v.Kind() != Instant:
		v.n, err = source.instantAt(v.n)
	case t.Kind != Instant && v.Kind() == Instant:
		v.n, err = source.clockAt(v.n)
	}
	if t.Kind == Date {
		v.n = startOfDay(v.n)
	}
	return Value{typ: t, n: v.n}, err
}

// AsInstant returns a Date, DateTime or Instant as an Instant. The first two are in the source's zone.
func (v Value) AsInstant() (Value, error) {
	if v.Kind() == Instant {
		return v, nil
	}
	return v.typ.derived(Instant).convertDay(v)
}

// ErrNoDay is the error for the fields of infinity, and of a date such as 0000-00-00.
var ErrNoDay = errors.New("the value is no day of the calendar; compare it with a text first")

// Time returns a Date, DateTime, Instant or Time with the fields that the source shows. Only an
// Instant has the source's zone; the others have UTC.
func (v Value) Time() (time.Time, error) {
	if v.isOddDay || v.isInfinite() {
		return time.Time{}, ErrNoDay
	}
	if v.Kind() != Instant {
		return time.UnixMicro(v.n).UTC(), nil
	}
	zone, err := v.typ.Location()
	if err != nil {
		return time.Time{}, err
	}
	return time.UnixMicro(v.n).In(zone), nil
}

// Micros returns a Date, DateTime or Instant as microseconds since 1970, and a Time as those since
// midnight. It reports false for infinity, and for a date such as 0000-00-00.
func (v Value) Micros() (int64, bool) { return v.n, !v.isOddDay && !v.isInfinite() }

func (v Value) printDay() string {
	switch {
	case v.n == record.InfinityMax:
		return "infinity"
	case v.n == record.InfinityMin:
		return "-infinity"
	case v.Kind() == Instant:
		return time.UnixMicro(v.n).UTC().Format(time.RFC3339Nano)
	}
	midnight := startOfDay(v.n)
	text := string(record.AppendDay(nil, midnight/microsOfDay))
	if v.Kind() == Date {
		return text
	}
	day, isBC := strings.CutSuffix(text, " BC")
	if text = day + "T" + printClock(v.n-midnight); isBC {
		text += " BC"
	}
	return text
}

var clockText = regexp.MustCompile(`^([-+]?)(\d{1,9}):([0-5]?\d)(?::([0-5]?\d)(?:\.(\d{1,6})0*)?)?$`)

// parseClock reads a time of day. MySQL's can be negative, and longer than a day.
func parseClock(text string) (us int64, ok bool) {
	if us, ok := record.PostgresClock([]byte(text)); ok {
		return us, text[3] < '6' && text[6] < '6'
	}
	m := clockText.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	number := func(digits string) int64 {
		n, _ := strconv.ParseInt(digits, 10, 64) // a missing part is 0
		return n
	}
	us = (number(m[2])*3600+number(m[3])*60+number(m[4]))*microsOfSecond + number((m[5] + "000000")[:6])
	if m[1] == "-" {
		us = -us
	}
	return us, true
}

func printClock(us int64) string {
	sign := ""
	if us < 0 {
		sign, us = "-", -us
	}
	seconds := us / microsOfSecond
	return fmt.Sprintf("%s%02d:%02d:%02d%s", sign, seconds/3600, seconds/60%60, seconds%60, printFraction(us))
}

// printFraction returns the point and the fraction of a second, or "" for a whole second.
func printFraction(us int64) string {
	return strings.TrimRight(strings.TrimRight(fmt.Sprintf(".%06d", max(us, -us)%microsOfSecond), "0"), ".")
}

var errTimeOverflow = errors.New("the result is outside the range of times")

// addInterval moves a Date, DateTime, Instant or Time. Months and days count in the source's
// calendar, so a day of an Instant can have 23 hours.
func (s Source) addInterval(v, interval Value) (_ Value, err error) {
	t, n := v.typ, v.n
	if t.Kind == Date {
		t = t.derived(DateTime)
	} else if t.Column != nil { // the result can have more digits than the column
		t = t.derived(t.Kind)
	}
	switch {
	case v.isOddDay: // as in MySQL
		return Value{}, nil
	case v.isInfinite():
		return Value{typ: t, n: n}, nil
	case t.Kind == Time && s.IsMySQL():
		return Value{typ: t, n: n + int64(interval.days)*microsOfDay + interval.n}, nil
	case t.Kind == Time:
		n += interval.n
		return Value{typ: t, n: n - startOfDay(n)}, nil
	}
	const yearsMax = 290_000 // all that microseconds in 64 bits can count
	const microsMax = yearsMax * 365 * microsOfDay
	length := (float64(interval.months)*31+float64(interval.days))*microsOfDay + float64(interval.n)
	if end := float64(n) + length; end > microsMax || end < -microsMax {
		return Value{}, errTimeOverflow
	}
	if interval.months != 0 || interval.days != 0 {
		calendar := t.Source
		if t.Kind != Instant {
			calendar = Source{}
		}
		if n, err = calendar.clockAt(n); err == nil {
			n, err = calendar.instantAt(addMonths(n, interval.months) + int64(interval.days)*microsOfDay)
		}
	}
	return Value{typ: t, n: n + interval.n}, err
}

// addMonths keeps the day of the month, or takes the last day of a shorter month.
func addMonths(us int64, months int32) int64 {
	t := time.UnixMicro(us).UTC()
	moved := t.AddDate(0, int(months), 0)
	if moved.Day() != t.Day() {
		moved = moved.AddDate(0, 0, -moved.Day())
	}
	return moved.UnixMicro()
}

// subtractTimes returns the Interval between two values of one kind, or the days between dates.
func (s Source) subtractTimes(a, b Value) (Value, error) {
	n := a.n - b.n
	switch {
	case a.isOddDay || b.isOddDay: // as in MySQL
		return Value{}, nil
	case a.isInfinite() || b.isInfinite() || (n < a.n) != (b.n > 0):
		return Value{}, errTimeOverflow
	case a.Kind() == Date:
		return OfInt(n / microsOfDay), nil
	case a.Kind() == Time || !s.isPostgres():
		return Value{typ: Plain(Interval), n: n}, nil
	}
	return Value{typ: Plain(Interval), days: int32(n / microsOfDay), n: n % microsOfDay}, nil
}
