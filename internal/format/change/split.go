package change

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/internal/kafka"
)

// jsonMember is a member of a JSON object.
type jsonMember struct {
	name  string
	value json.RawMessage
}

// canalMembers returns the members of a Canal message in their order, or nil for any other value.
func canalMembers(value []byte) []jsonMember {
	members := objectMembers(value)
	if !slices.ContainsFunc(members, func(m jsonMember) bool { return m.name == "isDdl" }) {
		return nil
	}
	return members
}

// objectMembers returns the members of a JSON object in their order, or nil for any other value.
func objectMembers(value []byte) (members []jsonMember) {
	d := json.NewDecoder(bytes.NewReader(value))
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return nil
	}
	for d.More() {
		name, err := d.Token()
		var m jsonMember
		if m.name, _ = name.(string); err != nil || d.Decode(&m.value) != nil {
			return nil
		}
		members = append(members, m)
	}
	return members
}

// objectWith writes members as an object, with other values for some of them.
func objectWith(members []jsonMember, values map[string][]byte) []byte {
	out := []byte{'{'}
	for i, m := range members {
		if i > 0 {
			out = append(out, ',')
		}
		value, replaced := values[m.name]
		if !replaced {
			value = m.value
		}
		out = append(append(appendQuoted(out, m.name), ':'), value...)
	}
	return append(out, '}')
}

// mayListObjects is false if no object follows another one in a JSON array. That saves parsing the
// usual message, which has one row.
func mayListObjects(value []byte) bool {
	for {
		_, rest, found := bytes.Cut(value, []byte("},"))
		value = bytes.TrimLeft(rest, " \t\r\n")
		if !found || bytes.HasPrefix(value, []byte("{")) {
			return found
		}
	}
}

// Split returns one message for each row of a Canal message. The rows keep their bytes. It returns
// any other message alone.
func Split(m kafka.Fetched) []kafka.Fetched {
	if m.Encode(); !mayListObjects(m.Value) {
		return []kafka.Fetched{m}
	}
	members, lists := canalMembers(m.Value), map[string][]json.RawMessage{}
	for _, member := range members {
		var rows []json.RawMessage
		if (member.name == "data" || member.name == "old") && json.Unmarshal(member.value, &rows) == nil {
			lists[member.name] = rows
		}
	}
	rows, old := lists["data"], lists["old"]
	if len(rows) < 2 || len(old) != 0 && len(old) != len(rows) {
		return []kafka.Fetched{m}
	}
	out := make([]kafka.Fetched, len(rows))
	for i := range rows {
		values := map[string][]byte{"data": slices.Concat([]byte("["), rows[i], []byte("]"))}
		if len(old) > 0 {
			values["old"] = slices.Concat([]byte("["), old[i], []byte("]"))
		}
		out[i] = m
		out[i].Key, out[i].Value, out[i].Part = nil, objectWith(members, values), m.Part+i
	}
	return out
}
