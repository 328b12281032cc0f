package verify

import (
	"math/big"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
)

// elementFold returns the fold for the elements of an array and its copy. Texts such as 1.10 keep
// their zeros, unless the copy stores them as numbers.
func elementFold(a, b *column) func(string) string {
	hasTexts := a.Items != nil && slices.Contains(texts, a.Items.Family)
	getsNumbers := b.Items != nil && slices.Contains(slices.Concat(whole, decimal, float), b.Items.Family)
	if hasTexts && !getsNumbers {
		return escapeElement
	}
	return foldElement
}

// itemFolds returns the folds for an array and its neutral copy, whose items can have another form.
func itemFolds(a, b *column) [2]func([]byte) []byte {
	item := func(text []byte) []byte { return text }
	if a.Items != nil {
		switch a.Items.Family {
		case record.FamilyBoolean:
			item = foldBoolean
		case record.FamilyFloat, record.FamilyDouble:
			item = foldFloat(a.Items.Family == record.FamilyFloat)
		case record.FamilyDate, record.FamilyDateTime, record.FamilyInstant:
			item = foldMicros
		case record.FamilyNumeric:
			if b.Items != nil && b.Items.Family == record.FamilyDecimal {
				item = roundTo(b.Items.Scale)
			}
		default:
		}
	}
	lacksNull, element := b.is(record.FamilyArray) && !b.Nullable, elementFold(a, b)
	fold := func(text []byte) []byte {
		text = foldItems(text, func(s string) string {
			if folded := item([]byte(s)); folded != nil {
				return element(string(folded))
			}
			return "NULL"
		})
		if lacksNull && string(text) == "[]" {
			return nil
		}
		return text
	}
	return [2]func([]byte) []byte{fold, fold}
}

func foldBoolean(text []byte) []byte {
	if v, err := strconv.ParseBool(string(text)); err == nil {
		return []byte{"ft"[b2i(v)]}
	}
	return text
}

func foldMicros(text []byte) []byte {
	if us, err := record.ParsePostgresTime(text); err == nil {
		return strconv.AppendInt(nil, us, 10)
	}
	return text
}

// withRounding makes the pair of columns outside the key round a number without a precision, as
// the sinks do for analytics.
func (p pair) withRounding(a, b *column) pair {
	if b.neutral && a.is(record.FamilyNumeric) && b.is(record.FamilyDecimal) {
		p.fold[0] = roundTo(b.Scale)
	}
	return p
}

// roundTo rounds half away from zero, and leaves out the zeros that end a fraction. NaN and
// infinity become NULL.
func roundTo(scale int) func([]byte) []byte {
	return func(text []byte) []byte {
		switch n, err := record.ParseNumber(text); {
		case err == nil && n.Special != "":
			return nil
		case err != nil || n.Scale() <= scale:
			return text
		}
		exact, ok := new(big.Rat).SetString(string(text))
		if !ok {
			return text
		}
		n, _ := record.ParseNumber([]byte(exact.FloatString(scale))) // it has only digits
		return n.Append(nil)
	}
}
