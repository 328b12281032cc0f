package change

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// ErrUnreadable marks the errors of Rewrite for a message that it cannot decode.
var ErrUnreadable = errors.New("the message is unreadable")

// EditRow returns a new or old row of a change with other values. It shares the unchanged fields, and
// keeps the key's columns.
type EditRow func(c *Change, row Row) Row

// Rewrite edits all new and old rows of a message in place, and reports whether any has changed. Unlike
// the results of a step, the message keeps its rows, their order and their operations.
func (c *Codec) Rewrite(m *kafka.Fetched, edit EditRow) (isChanged bool, err error) {
	defer c.Recycle()
	decoded, err := c.Decode(m)
	if err != nil {
		return false, errors.Join(ErrUnreadable, err)
	}
	var from []*Change
	var results []Result
	for rest := decoded.Changes; len(rest) > 0; rest = rest[1:] {
		own := &rest[0]
		if len(rest) > 1 && rest[1].Index == own.Index { // Decode has split an update
			rest = rest[1:]
			rest[0].Op, rest[0].Before, rest[0].rekeyed = Update, own.Row, false
			own = &rest[0]
		}
		r, differs := editChange(own, edit)
		from, results, isChanged = append(from, own), append(results, r), isChanged || differs
	}
	if !isChanged {
		return false, nil
	}
	c.Returned = NewReturned() // a removed column must not return as NULL
	made, err := c.encodeAll(m, from, results)
	if err != nil {
		return false, err
	}
	m.Key, m.Value, m.Headers = made.Key, made.Value, made.Headers
	return true, nil
}

func editChange(c *Change, edit EditRow) (r Result, differs bool) {
	r = c.Unchanged()
	r.Row = edit(c, c.Row)
	differs = !slices.Equal(r.Row, c.Row)
	if old := c.Old(); old.Row != nil && !c.IsTombstone() {
		r.Old = Old{Row: edit(c, old.Row), Unknown: old.Unknown}
		differs = differs || !slices.Equal(r.Old.Row, old.Row)
	}
	return r, differs
}

// encodeAll returns one message for all results. Only Canal JSON has several.
func (c *Codec) encodeAll(m *kafka.Fetched, from []*Change, results []Result) (out kafka.Message, err error) {
	lists := map[string][][]byte{}
	var members []jsonMember
	var unknown []string
	for i := range results { // the last result has types that fit all
		if out, err = c.Encode(m, from[i], results[i], m.Topic+".function"); err != nil || len(results) == 1 {
			return out, err
		}
		members, unknown = canalMembers(out.Value), append(unknown, results[i].Old.Unknown...)
		for _, member := range members {
			var rows []json.RawMessage
			if (member.name == "data" || member.name == "old") && json.Unmarshal(member.value, &rows) == nil {
				lists[member.name] = append(lists[member.name], firstOrEmpty(rows))
			}
		}
	}
	values := map[string][]byte{"data": listOfObjects(lists["data"])}
	out.Key, out.Headers = nil, m.Headers
	if slices.ContainsFunc(results, func(r Result) bool { return r.Op == Update && r.Old.Row != nil }) {
		values["old"] = listOfObjects(lists["old"])
		if !tableevent.Has(m.Headers, tableevent.ChangedHeader) {
			out.Headers = withUnknown(m.Headers, slices.Compact(slices.Sorted(slices.Values(unknown))))
		}
	}
	out.Value = objectWith(members, values)
	return out, nil
}

func firstOrEmpty(rows []json.RawMessage) []byte {
	if len(rows) == 0 {
		return []byte("{}")
	}
	return rows[0]
}

func listOfObjects(objects [][]byte) []byte {
	return slices.Concat([]byte("["), bytes.Join(objects, []byte(",")), []byte("]"))
}
