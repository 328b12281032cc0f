package transform

import (
	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
)

// enumSpelling translates the ENUM and SET values of whole messages for a step that wants their names.
// Steps on rows always get names. The zero value changes nothing.
type enumSpelling struct{ wantsNames bool }

func enumSpellingOf(v configdef.Values, formats convert.Config) enumSpelling {
	hasNames := formats.ValueOptions["canal.enum.mode"] == "name"
	return enumSpelling{wantsNames: v.Bool(spec.EnumNames) && !hasNames}
}

// forStep returns a message's value as the step sees it.
func (e enumSpelling) forStep(value []byte) []byte {
	if !e.wantsNames {
		return value
	}
	return change.WithEnumNames(value)
}

// fromStep returns a step's result as a topic has it.
func (e enumSpelling) fromStep(value []byte) []byte {
	if !e.wantsNames {
		return value
	}
	return change.WithEnumNumbers(value)
}
