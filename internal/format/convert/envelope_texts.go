package convert

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// The envelope has numbers for many values that arrive as text. Its writers cannot fail, so
// checkText first refuses each text that they would turn into a zero, a null or another number.

var (
	isoDurationText = regexp.MustCompile(`^P(-?\d{1,10}Y)?(-?\d{1,10}M)?(-?\d{1,10}D)?` +
		`(T(-?\d{1,10}H)?(-?\d{1,10}M)?(-?\d{1,10}(\.\d+)?S)?)?$`)
	zoneText = regexp.MustCompile(`^[-+]\d\d(:\d\d){0,2}$`)

	errLongInterval = configdef.Errorf("the interval has no length in microseconds of 64 bits; set %s=string",
		configdef.Ref("interval.handling.mode"))
)

// parsesText reports whether the column's form is computed from a text that checkText must see.
func (e *dbzColumn) parsesText() bool {
	switch e.form {
	case formDate, formISODate, formDateTime, formISOStamp, formTime, formSpan, formClock, formClockZoned,
		formDuration, formPeriod, formBitText, formNumberOrNaN:
		return true
	default:
		return false
	}
}

// checkText returns an error unless the column's writer can read a text.
func (e *dbzColumn) checkText(text []byte) error {
	ok := true
	switch e.form {
	case formDate, formISODate, formDateTime, formISOStamp:
		ok = isPlainDate(text) && (len(text) == 10 || isClock(text[11:])) || !isPlainDate(text) && isPostgresTime(text)
	case formTime:
		ok = isClock(text)
	case formSpan:
		ok = isPostgresTime(text)
	case formClock:
		_, ok = record.PostgresClock(text)
	case formClockZoned:
		at := max(bytes.LastIndexAny(text, "+-"), 0)
		_, ok = record.PostgresClock(text[:at])
		ok = ok && zoneText.Match(text[at:]) || at == 0 && isClock(bytes.TrimSuffix(text, []byte("Z")))
	case formDuration, formPeriod:
		ok = isInfinity(text) || len(text) > 1 && isoDurationText.Match(text)
		if ok && e.form == formDuration && (isInfinity(text) || parseISODuration(text).overflows()) {
			return errLongInterval
		}
	case formBitText:
		ok = len(bytes.Trim(text, "01")) == 0
	case formNumberOrNaN:
		_, err := strconv.ParseFloat(string(text), 64)
		if ok = err == nil; errors.Is(err, strconv.ErrRange) {
			return configdef.Errorf("the number exceeds a double; set %s=string", configdef.Ref("decimal.handling.mode"))
		}
	default:
	}
	if !ok {
		return fmt.Errorf("%.60q is not a value of type %s", text, e.col.Type)
	}
	return nil
}

// isPlainDate reports whether a text begins like 2006-01-02, and is not BC. The day need not exist,
// as in MySQL.
func isPlainDate(text []byte) bool {
	return len(text) >= 10 && text[4] == '-' && text[7] == '-' && !bytes.HasSuffix(text, []byte("BC")) &&
		isDigits(text[:4]) && isDigits(text[5:7]) && isDigits(text[8:10])
}

// isClock reports whether a text has the form [-]h:mm:ss[.f].
func isClock(text []byte) bool {
	whole, fraction, hasFraction := bytes.Cut(bytes.TrimPrefix(text, []byte("-")), []byte("."))
	parts := 0
	for part := range bytes.SplitSeq(whole, []byte(":")) {
		if parts++; !isDigits(part) {
			return false
		}
	}
	return parts == 3 && (!hasFraction || isDigits(fraction))
}

func isDigits(text []byte) bool {
	for _, c := range text {
		if c < '0' || c > '9' {
			return false
		}
	}
	return len(text) > 0
}

func isPostgresTime(text []byte) bool {
	_, err := record.ParsePostgresTime(text)
	return err == nil
}

func isInfinity(text []byte) bool { return string(bytes.TrimPrefix(text, []byte("-"))) == "infinity" }

// overflows reports whether micros would exceed 64 bits.
func (d isoDuration) overflows() bool {
	days := float64(d.years*12+d.months)*365.25/12 + float64(d.days)
	seconds := days*86_400 + float64(d.hours*3600+d.minutes*60)
	return math.Abs(seconds*1e6+float64(d.us)) >= math.MaxInt64
}
