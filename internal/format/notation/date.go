package notation

import (
	"bytes"
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	dayForm = regexp.MustCompile(`^(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)[a-z]*,? )?` +
		`(\d{1,4}|\pL{3,10})(?:st|nd|rd|th|er)?([-/]|\. ?| de | +)(\d{1,2}|\pL{3,10})(?:st|nd|rd|th)?` +
		`([-/]|[.,] ?| de | )(\d{1,4})(?:(?:T|,? +)(\d.*))?$`)
	clockForm = regexp.MustCompile(`^(\d\d?):([0-5]\d)(?::([0-5]\d)(?:[.,](\d{1,6}))?)?` +
		`(?:[ \x{a0}\x{202f}]?([AaPp])\.?[Mm]\.?)? ?(?:(Z|UTC|GMT)|([+-](?:0\d|1[0-4]))(?::?([0-5]\d))?)?$`)
)

// months has the English, German, French, Spanish and Italian names.
var months = func() map[string]int {
	numbers := map[string]int{}
	for i, names := range []string{
		"jan january januar jänner janv janvier ene enero gen gennaio",
		"feb february februar févr février febrero febbraio",
		"mar march mär mrz märz mars marzo",
		"apr april avr avril abr abril aprile",
		"may mai mayo mag maggio",
		"jun june juni juin junio giu giugno",
		"jul july juli juil juillet julio lug luglio",
		"aug august août ago agosto",
		"sep sept september septembre septiembre settembre",
		"oct october okt oktober octobre octubre ott ottobre",
		"nov november novembre noviembre",
		"dec december dez dezember déc décembre dic diciembre dicembre",
	} {
		for name := range strings.FieldsSeq(names) {
			numbers[name] = i + 1
		}
	}
	return numbers
}()

// date is a text that is split into its parts.
type date struct {
	parts [3]string
	// order is 0 unless a year of four digits or a month's name shows it.
	order     Reading
	separator byte
	// clock is empty, or the rest of the text in ISO 8601.
	clock string
}

func splitDate(text string) (date, bool) {
	m := dayForm.FindStringSubmatch(text)
	if m == nil {
		return date{}, false
	}
	d := date{parts: [3]string{m[1], m[3], m[5]}, separator: m[2][0], clock: readClock(m[6])}
	switch named := countDigits(m[3]) == 0; {
	case countDigits(m[1]) == 0:
		d.order = MDY
	case !named && (m[2] != m[4] || d.separator == ' '):
		return date{}, false
	case len(m[1]) == 4:
		d.order = YMD
	case named:
		d.order = DMY
	}
	return d, m[6] == "" || d.clock != ""
}

func readClock(text string) string {
	m := clockForm.FindStringSubmatch(text)
	if m == nil {
		return ""
	}
	hour, _ := strconv.Atoi(m[1])
	switch half := strings.ToLower(m[5]); {
	case hour > 23, half != "" && hour > 12:
		return ""
	case half == "a":
		hour %= 12
	case half == "p":
		hour = hour%12 + 12
	}
	clock := " " + strconv.Itoa(100 + hour)[1:] + ":" + m[2] + ":" + cmp.Or(m[3], "00")
	if m[4] != "" {
		clock += "." + m[4]
	}
	switch {
	case m[6] != "":
		clock += "Z"
	case m[7] != "":
		clock += m[7] + ":" + cmp.Or(m[8], "00")
	}
	return clock
}

// firstShortYear is the earliest year that two digits can mean, as in POSIX.
const firstShortYear = 1969

// read returns the date in ISO 8601, or nil if it does not exist in that order.
func (d date) read(order Reading) []byte {
	dayText, monthText, yearText := d.parts[0], d.parts[1], d.parts[2]
	switch cmp.Or(d.order, order) {
	case MDY:
		dayText, monthText = monthText, dayText
	case YMD:
		dayText, yearText = yearText, dayText
	default:
	}
	day, _ := strconv.Atoi(dayText)
	year, _ := strconv.Atoi(yearText)
	month := months[strings.ToLower(monthText)]
	if len(monthText) <= 2 {
		month, _ = strconv.Atoi(monthText)
	}
	if len(yearText) == 2 {
		year = firstShortYear + (year+100-firstShortYear%100)%100
	}
	t := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if exists := t.Day() == day && int(t.Month()) == month; !exists || year < 1000 || len(dayText) > 2 {
		return nil
	}
	return append(t.AppendFormat(nil, time.DateOnly), d.clock...)
}

func examineDate(text string, declared Reading) Form {
	d, ok := splitDate(text)
	if !ok {
		return Form{}
	}
	isVersion := d.order == YMD && d.separator == '.'
	f := Form{Kind: Orders, Doubtful: isVersion || d.order != YMD && len(d.parts[2]) < 4}
	if d.order != 0 || d.separator == '.' && declared == 0 {
		if d.read(DMY) == nil {
			return Form{}
		}
		return f
	}
	for _, order := range []Reading{DMY, MDY, YMD} {
		isPlausible := order != YMD || declared == YMD || d.separator == '-'
		if isPlausible && d.read(order) != nil {
			f.Readings |= order
		}
	}
	switch {
	case f.Readings == 0:
		return Form{}
	case f.Readings == DMY|MDY && declared != YMD && bytes.Equal(d.read(DMY), d.read(MDY)):
		f.Readings = 0
	}
	return f
}
