package change

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
)

// WithEnumNames returns a Canal message with names in place of the numbers of ENUM and SET values. It
// returns any other value as it is.
func WithEnumNames(message []byte) []byte {
	return respellEnums(message, func(c *record.Column, text string) (string, bool) {
		number, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return "", false
		}
		name := memberNames(c, number)
		back, ok := textDatum(c, []byte(name))
		return name, ok && back.Uint() == number
	})
}

// WithEnumNumbers reverses WithEnumNames. A value that names no member stays.
func WithEnumNumbers(message []byte) []byte {
	return respellEnums(message, func(c *record.Column, text string) (string, bool) {
		number, ok := textDatum(c, []byte(text))
		return strconv.FormatUint(number.Uint(), 10), ok
	})
}

// respellFunc returns another text for the value of an ENUM or SET, or false to keep it.
type respellFunc func(c *record.Column, text string) (string, bool)

func respellEnums(message []byte, respell respellFunc) []byte {
	if !bytes.Contains(message, []byte(`"enum(`)) && !bytes.Contains(message, []byte(`"set(`)) {
		return message
	}
	members := canalMembers(message)
	columns := enumColumns(members)
	if len(columns) == 0 {
		return message
	}
	lists := map[string][]byte{}
	for _, m := range members {
		var rows []json.RawMessage
		if m.name != "data" && m.name != "old" || json.Unmarshal(m.value, &rows) != nil || len(rows) == 0 {
			continue
		}
		respelled := make([][]byte, len(rows))
		for i, row := range rows {
			respelled[i] = respellRow(row, columns, respell)
		}
		lists[m.name] = append(append([]byte{'['}, bytes.Join(respelled, []byte{','})...), ']')
	}
	return objectWith(members, lists)
}

// enumColumns returns the ENUM and SET columns that a message declares.
func enumColumns(members []jsonMember) map[string]*record.Column {
	columns := map[string]*record.Column{}
	for _, m := range members {
		var types map[string]string
		if m.name != "mysqlType" || json.Unmarshal(m.value, &types) != nil {
			continue
		}
		for name, declaration := range types {
			if c := record.ParseMySQLType(declaration); len(c.Values) > 0 {
				columns[name] = &c
			}
		}
	}
	return columns
}

func respellRow(row []byte, columns map[string]*record.Column, respell respellFunc) []byte {
	members, values := objectMembers(row), map[string][]byte{}
	for _, m := range members {
		var text *string
		if columns[m.name] == nil || json.Unmarshal(m.value, &text) != nil || text == nil {
			continue
		}
		if other, ok := respell(columns[m.name], *text); ok {
			values[m.name] = appendQuoted(nil, other)
		}
	}
	if len(values) == 0 {
		return row
	}
	return objectWith(members, values)
}
