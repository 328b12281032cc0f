package convert

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// timeUnits are the ns per step of the types of time that are numbers.
var timeUnits = map[string]int64{
	record.LogicalTime: 1e6, "io.debezium.time.Time": 1e6, "io.debezium.time.MicroTime": 1e3, "io.debezium.time.NanoTime": 1,
	record.LogicalTimestamp: 1e6, "io.debezium.time.Timestamp": 1e6, "io.debezium.time.MicroTimestamp": 1e3, "io.debezium.time.NanoTimestamp": 1,
	avroTimeMicros: 1e3, avroMicros: 1e3, avroNanos: 1, avroLocalMillis: 1e6, avroLocalMicros: 1e3, avroLocalNanos: 1,
}

// timeDatum reads a value of a type of time; false: the name is of none.
func timeDatum(c *record.Column, name string, v any) (record.Datum, bool, error) {
	text, isText := v.(string)
	switch name {
	case record.LogicalDate, "io.debezium.time.Date":
		if isText { // as Unfolder keeps it
			return record.Text([]byte(text)), true, nil
		}
		n, ok := v.(int64)
		if !ok {
			return record.Datum{}, true, fmt.Errorf("a %T is not a %s", v, name)
		}
		switch n { // as Debezium writes PostgreSQL's ends of time
		case math.MaxInt32:
			return record.Text([]byte("infinity")), true, nil
		case math.MinInt32:
			return record.Text([]byte("-infinity")), true, nil
		}
		return record.Text(record.AppendDay(nil, n)), true, nil
	case "io.debezium.time.IsoDate", "io.debezium.time.IsoTime":
		if !isText {
			return record.Datum{}, true, fmt.Errorf("a %T is not a %s", v, name)
		}
		return record.Text([]byte(strings.TrimSuffix(text, "Z"))), true, nil
	case zonedTimestamp, "io.debezium.time.IsoTimestamp":
		if text == zeroTimestamp && c.Family == record.FamilyTimestamp { // as Unfolder keeps it
			return record.Int(0), true, nil
		}
		t, err := record.ParseTime([]byte(text))
		if err != nil {
			return record.Datum{}, true, fmt.Errorf("%v is not a %s: %w", v, name, err)
		}
		if isInstant(c) {
			return record.Int(t.Micros()), true, nil
		}
		return record.Text(appendInstant(nil, t.Micros(), 6, time.UTC)), true, nil
	}
	unit, ok := timeUnits[name]
	if !ok {
		return record.Datum{}, false, nil
	}
	if isText && c.Family == record.FamilyDateTime { // as Unfolder keeps it
		return record.Text([]byte(text)), true, nil
	}
	n, ok := v.(int64)
	if !ok {
		return record.Datum{}, true, fmt.Errorf("a %T is not a %s", v, name)
	}
	if c.Family == record.FamilyTime {
		return record.Text(appendClock(nil, n, unit, c.Scale)), true, nil
	}
	switch {
	case isInstant(c):
		per := unit / 1e3
		if per == 0 || n > math.MaxInt64/per || n < math.MinInt64/per {
			return record.Datum{}, true, fmt.Errorf("the %s %d is out of range", name, n)
		}
		return record.Int(n * per), true, nil
	case n == pgInfinityUS, unit == 1e6 && n == pgInfinityUS/1000:
		return record.Text([]byte("infinity")), true, nil
	case n == pgNegInfUS, unit == 1e6 && n == pgNegInfUS/1000:
		return record.Text([]byte("-infinity")), true, nil
	}
	t := time.UnixMilli(n).UTC()
	switch unit {
	case 1e3:
		t = time.UnixMicro(n).UTC()
	case 1:
		t = time.Unix(0, n).UTC()
		if n%1000 != 0 { // no database's column of the sql sink has them, but ClickHouse's may
			return record.Text(t.AppendFormat(nil, "2006-01-02 15:04:05.000000000")), true, nil
		}
	}
	return record.Text(appendInstant(nil, t.UnixMicro(), 6, time.UTC)), true, nil
}

func isInstant(c *record.Column) bool {
	return c.Family == record.FamilyTimestamp || c.Family == record.FamilyInstant
}

// appendClock writes a time of unit ns per step as [-]hh:mm:ss.ffffff with scale fraction digits.
func appendClock(dst []byte, n, unit int64, scale int) []byte {
	abs := uint64(n)
	if n < 0 {
		dst = append(dst, '-')
		abs = -abs
	}
	perSecond := uint64(1e9 / unit)
	sec, us := abs/perSecond, abs%perSecond*uint64(unit)/1000
	hours := sec / 3600
	if hours < 10 {
		dst = append(dst, '0')
	}
	dst = strconv.AppendUint(dst, hours, 10)
	dst = append2(append(dst, ':'), int(sec/60%60))
	dst = append2(append(dst, ':'), int(sec%60))
	return appendFraction(dst, int(us), scale)
}
