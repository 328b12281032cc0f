package browse

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// ByKey returns what finds the records of a key. People write a key as its text, as its JSON, or as the values of its
// columns with commas between them. It also finds changes of the row with that primary key, whatever key their records
// have: functions may change it. In a stream topic, TABLE:KEY finds only the records of one table.
func (v *Viewer) ByKey(key string) func(*kafka.Fetched) bool {
	_, rest, _ := strings.Cut(key, ":")
	whole, inTable := v.byKey(key), v.byKey(rest)
	return func(m *kafka.Fetched) bool { return whole(m) || KeyIn(m, key) != key && inTable(m) }
}

// KeyIn returns KEY for a key of the form TABLE:KEY that names the table of a stream's message. It returns other keys
// unchanged. TABLE may lack its schema.
func KeyIn(m *kafka.Fetched, key string) string {
	table, rest, found := strings.Cut(key, ":")
	if found && slices.ContainsFunc(m.Headers, func(h kafka.Header) bool {
		return (h.Key == tableevent.StreamHeader || h.Key == tableevent.FormerStreamHeader) &&
			strings.HasSuffix("."+tableevent.ParseLabel(h.Value).Table, "."+table)
	}) {
		return rest
	}
	return key
}

func (v *Viewer) byKey(key string) func(*kafka.Fetched) bool {
	// Decoding costs ten times as much as reading, so only records that contain the text are decoded. Of several
	// columns, the first one counts.
	first, _, _ := strings.Cut(key, ",")
	text, contains := []byte(first), bytes.Contains
	if strings.Trim(first, "0123456789") == "" {
		contains = containsNumber
	}
	// Keys with these characters, and keys that are shown in hex, can be written in other ways than they are stored.
	literal := first != "" && !strings.ContainsAny(first, `"{[\`) && !strings.HasPrefix(first, "0x")
	binaryKey, binaryValue := v.own.BinaryKey() != "", v.own.Binary() != ""
	return func(m *kafka.Fetched) bool {
		maybe := !literal || binaryKey || bytes.Contains(m.Key, text) || bytes.IndexByte(m.Key, '\\') >= 0
		if m.Key != nil && maybe && slices.Contains(keyTexts(v.key(m.Key)), key) {
			return true
		}
		if first == "" || !binaryValue && !contains(m.Value, text) {
			return false
		}
		records, _, err := v.decode(m)
		if err != nil {
			return false
		}
		for i := range records {
			if Changes(records[i].Value, key) {
				return true
			}
		}
		return false
	}
}

// containsNumber reports whether a JSON document may have a number as one of its values, with or without quotes. The
// digits of a short key are part of almost every timestamp.
func containsNumber(doc, digits []byte) bool {
	for from := 0; ; {
		at := bytes.Index(doc[from:], digits)
		if at < 0 {
			return false
		}
		at += from
		before, after := bytes.TrimRight(doc[:at], "0"), doc[at+len(digits):] // ZEROFILL pads numbers
		if len(before) > 0 && strings.IndexByte("\":+ \t\r\n", before[len(before)-1]) >= 0 &&
			len(after) > 0 && strings.IndexByte("\",}. \t\r\n", after[0]) >= 0 {
			return true
		}
		from = at + 1
	}
}

// keyTexts are the ways in which people may write a key.
func keyTexts(key api.Cell) []string {
	out := []string{key.Text}
	d := json.NewDecoder(strings.NewReader(key.Text))
	d.UseNumber()
	var doc any
	if d.Decode(&doc) != nil {
		return out
	}
	if object, ok := doc.(map[string]any); ok && object["payload"] != nil && len(object) <= 2 { // with its schema
		doc = object["payload"]
		if b, err := json.Marshal(doc); err == nil {
			out = append(out, string(b))
		}
	}
	if text, ok := doc.(string); ok {
		return append(out, text)
	}
	object, ok := doc.(map[string]any)
	if !ok {
		return out
	}
	var parts []string
	for _, f := range Flatten([]byte(key.Text)) { // in their order
		name := strings.TrimPrefix(f.Name, "payload.")
		if _, top := object[name]; top && f.After != nil {
			parts = append(parts, f.After.Text)
		}
	}
	return append(out, strings.Join(parts, ","))
}

// Changes reports whether a value is a change of the row with a key, as people write it.
func Changes(value any, key string) bool { return slices.Contains(rowKeys(value), key) }

// rowKeys are the primary keys of a changed row, before and after the change.
func rowKeys(value any) []string {
	c, ok := value.(*record.ChangeEvent)
	if !ok || c.Table == nil || len(c.Table.RecordKey()) == 0 {
		return nil
	}
	var out []string
	for _, row := range []record.Row{c.Before, c.After} {
		if row == nil {
			continue
		}
		var parts []string
		for _, at := range c.Table.RecordKey() {
			text, _ := convert.Shown(&c.Table.Columns[at], row[at])
			parts = append(parts, text)
		}
		out = append(out, strings.Join(parts, ","))
	}
	return out
}
