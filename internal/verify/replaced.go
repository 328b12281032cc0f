package verify

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/misfit"
	"github.com/millrace/millrace/internal/format/value"
)

// A row is equal only if the copy has the source's values. If the copy has the replacement of a value
// that its column cannot hold, the row counts as replaced. Options.Replaces says whether that is the
// user's choice, or a difference. No repair could change such a row, so it never becomes a suspect.

// replacement returns the value that a copy may have in place of one that it cannot hold, which is nil
// for NULL. It returns any other value as it is.
type replacement func(text []byte) (_ []byte, isReplaced bool)

// withReplacements lets the pair of two columns outside the key recognize replaced values.
func (p pair) withReplacements(a, b *column, f Format) pair {
	limits := limitsOf(a, b, p)
	switch {
	case p.kind == asFloat && b.is(float...) && !a.is(record.FamilyFloat) && a.Family != b.Family:
		p.replace[0] = roundingToFloat(b, a.is(float...), limits)
	case limits != connectors.Limits{}:
		p.replace[0] = func(text []byte) ([]byte, bool) {
			cause, replaced := misfit.Check(&limits, text)
			switch {
			case cause == misfit.Fits || cause == misfit.ZeroDate:
				return text, false
			case replaced != nil && p.kind == asNumber:
				replaced = trimFraction(bytes.Trim(replaced, `"`)) // a copy's reader prints text without quotes
			case p.dated && len(replaced) == len(epochDay):
				replaced = append(slices.Clip(replaced), midnight...)
			}
			return replaced, true
		}
	}
	for at, c := range []*column{a, b} {
		if !c.pg && !c.neutral && p.kind == asText && c.is(texts...) {
			p.replace[at] = withValidText(p.replace[at], f.ReplacesInvalidText)
		}
	}
	return p
}

// limitsOf returns the limits of a copy's column that a value of the source's column can exceed.
func limitsOf(a, b *column, p pair) (l connectors.Limits) {
	isMySQL := !b.pg && !b.neutral
	switch p.kind {
	case asMoment, asClock:
		return timeLimitsOf(a, b)
	case asNumber, asFloat:
		mayBeInfinite := (a.pg || a.derived || a.neutral) && (a.is(decimal...) || a.is(float...))
		isFinite := isMySQL || b.neutral && b.is(decimal...) || b.limits.Finite
		l.Finite = mayBeInfinite && isFinite
		mayBeLonger := a.is(record.FamilyNumeric) || a.is(float...) || a.Scale > b.Scale || a.Length > b.Length
		if b.is(record.FamilyDecimal) && b.Length > 0 && mayBeLonger {
			l.Digits, l.Scale = max(b.Length, b.Scale), b.Scale
		}
		if a.is(decimal...) {
			l.SignificantDigits = b.limits.SignificantDigits
		}
	case asJSON:
		l.NoEscapedNUL = b.pg && b.Type == "jsonb" && a.Type != "jsonb"
		if isMySQL && b.is(record.FamilyJSON) {
			l.JSONDepth, l.JSONDoubles, l.InexactDoubles = misfit.MySQLJSONDepth, true, b.hasInexactDoubles
		}
		// MariaDB's catalog shows the type json in this way. PostgreSQL's json gets a text without that limit.
		if isMySQL && b.Type == "longtext" && b.collation == "utf8mb4_bin" && (a.Type == "jsonb" || !a.pg) {
			l.JSONDepth = misfit.MariaDBJSONDepth
		}
		l.SignificantDigits = b.limits.SignificantDigits
	case asText:
		l.NoNUL = b.pg && (!a.pg || a.derived)
	default:
	}
	return l
}

// yearsMax bounds the years of a copy that stores times as numbers of 64 bits.
const yearsMax = 290_000

func timeLimitsOf(a, b *column) (l connectors.Limits) {
	if b.schemaless {
		return connectors.Limits{RealDays: b.limits.RealDays, FirstYear: b.limits.FirstYear, LastYear: b.limits.LastYear}
	}
	if !b.is(moments...) && !b.is(record.FamilyTime) {
		return l
	}
	l.DateOnly = b.is(record.FamilyDate) && !a.is(record.FamilyDate)
	if b.Scale < a.Scale && !b.is(record.FamilyDate) {
		l.Tick, l.CutsSeconds = misfit.TickOf(b.Scale), b.cutsSeconds || b.neutral
	}
	switch {
	case b.is(record.FamilyTime):
	case b.neutral:
		l.RealDays = true
		l.FirstYear, l.LastYear = cmp.Or(b.limits.FirstYear, -yearsMax), cmp.Or(b.limits.LastYear, yearsMax)
		l.NearestDay = b.limits.NearestDay
		if l.NearestDay { // the last time depends on the precision
			l.Tick, l.DateOnly, l.CutsSeconds = b.limits.Tick, b.limits.DateOnly, b.limits.CutsSeconds
		}
	case b.pg:
		l.RealDays = !a.pg || a.derived
	case a.pg || a.derived:
		l.FirstYear, l.LastYear, l.NearestDay = 1, 9999, true
		l.Tick, l.DateOnly = misfit.TickOf(b.Scale), b.is(record.FamilyDate)
		l.CutsSeconds = b.cutsSeconds
	}
	return l
}

// roundingToFloat recognizes the numbers that a float of the copy does not have. The pair's fold rounds them.
func roundingToFloat(b *column, isFloat bool, limits connectors.Limits) replacement {
	stored, decimals := &value.Type{Kind: value.Float, IsSingle: b.is(record.FamilyFloat)}, value.Plain(value.Decimal)
	return func(text []byte) ([]byte, bool) {
		if cause, replaced := misfit.Check(&limits, text); cause != misfit.Fits {
			return replaced, true
		}
		rounded, err := stored.Parse(string(text))
		if err != nil || isFloat && value.Plain(value.Float).Read(string(text)).Float() == rounded.Float() {
			return text, false
		}
		// A float stands for its shortest text, such as 0.1, and for its exact value.
		spellings := []string{rounded.String(), strconv.FormatFloat(rounded.Float(), 'f', 30, 64)}
		return text, !slices.ContainsFunc(spellings, func(spelling string) bool {
			isEqual, _ := value.Source{}.Equal(decimals.Read(string(text)), decimals.Read(spelling))
			return isEqual
		})
	}
}

// withValidText also recognizes invalid UTF-8, which the source's connector replaces. MySQL and MariaDB
// accept surrogates, and an adopted copy can have them too. If the user has chosen that replacement,
// the source counts it, and the sink's settings must not make it a difference.
func withValidText(next replacement, isChosen bool) replacement {
	return func(text []byte) (_ []byte, isReplaced bool) {
		if next != nil {
			text, isReplaced = next(text)
		}
		if utf8.Valid(text) {
			return text, isReplaced
		}
		return bytes.ToValidUTF8(text, []byte("\uFFFD")), isReplaced || !isChosen
	}
}

// readServerTraits asks the server of a copy in MySQL or MariaDB how it changes values, if it may.
func (c *Comparison) readServerTraits(ctx context.Context, all [2][]*column) error {
	mayChange := func(a *column) bool {
		b := find(all[1], a.Name)
		return b != nil && (b.is(record.FamilyJSON) || (a.is(moments...) || a.is(clocks...)) && b.Scale < a.Scale)
	}
	copied := c.o.Copy
	if copied.DB == nil || copied.Postgres || !slices.ContainsFunc(all[0], mayChange) {
		return nil
	}
	answer, err := copied.value(ctx, "SELECT CONCAT(SECOND(CAST('00:00:00.9' AS TIME(0))), /*!50708 JSON_EXTRACT('"+
		misfit.InexactProbe+"', '$'), */ '')")
	if err != nil {
		return err
	}
	for _, b := range all[1] {
		b.cutsSeconds = answer[0] == '0'
		b.hasInexactDoubles = len(answer) > 1 && answer[1:] != misfit.InexactProbe
	}
	return nil
}

// countReplaced counts a row that is equal only with its replacements.
func (c *Comparison) countReplaced(source, copied *row) {
	if source.replaced != nil && copied.replaced == nil {
		c.kept.replaced += int64(source.count())
		c.report.addReplacedColumn(source.replaced.Name)
	}
}
