package searchsink

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// memberKind is the kind of field that a value needs.
type memberKind uint8

const (
	kindNone memberKind = iota
	kindText
	kindNumber
	// kindLong is an integer that a double does not hold.
	kindLong
	kindID
	kindDate
)

// member is a value's path in the mapping, with its kind.
type member struct {
	path string
	kind memberKind
}

// flattener replaces the notations of MongoDB's extended JSON, such as {"$date": …}, by plain values.
type flattener struct {
	members []member
	changed bool
}

func decodeJSON(text []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&value) != nil {
		return nil
	}
	return value
}

// flattenColumn returns the plain form of a column's JSON, or nil if that is no object. A field of
// objects takes no plain value, so a notation at the top keeps its name.
func (f *flattener) flattenColumn(name string, text []byte) object {
	doc, _ := decodeJSON(text).(object)
	plain, kind, isNotation := plainValue(doc)
	for key, value := range doc {
		if isNotation {
			doc[key], f.changed = plain, true
			f.note(name+"."+key, kind)
		} else {
			doc[key] = f.flatten(name+"."+key, value)
		}
	}
	return doc
}

func (f *flattener) note(path string, kind memberKind) {
	if kind != kindNone {
		f.members = append(f.members, member{path, kind})
	}
}

func (f *flattener) flatten(path string, value any) any {
	switch v := value.(type) {
	case object:
		if plain, kind, ok := plainValue(v); ok {
			f.changed = true
			f.note(path, kind)
			return plain
		}
		for key := range v {
			v[key] = f.flatten(path+"."+key, v[key])
		}
	case []any:
		for i := range v {
			v[i] = f.flatten(path, v[i])
		}
	case json.Number:
		f.note(path, kindOfNumber(string(v)))
	case string:
		f.note(path, kindText)
	}
	return value
}

func kindOfNumber(text string) memberKind {
	const exactMax = 1 << 53
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && (n > exactMax || n < -exactMax) {
		return kindLong
	}
	return kindNumber
}

// plainValue returns the value that a notation stands for.
func plainValue(notation object) (_ any, _ memberKind, ok bool) {
	if len(notation) != 1 {
		return nil, kindNone, false
	}
	for key, value := range notation {
		text, isText := value.(string)
		parts, _ := value.(object)
		switch key {
		case "$oid":
			return text, kindID, isText
		case "$numberInt", "$numberLong":
			n, err := strconv.ParseInt(text, 10, 64)
			return json.Number(strconv.FormatInt(n, 10)), kindOfNumber(text), err == nil
		case "$numberDouble", "$numberDecimal":
			return plainFraction(text)
		case "$date":
			if isText {
				return text, kindDate, true
			}
			return plainDate(parts)
		case "$binary":
			return plainBinary(parts)
		}
	}
	return nil, kindNone, false
}

// plainFraction keeps the digits of a number. NaN is in no range, like null, and infinity is in the
// ranges of the largest double.
func plainFraction(text string) (_ any, _ memberKind, ok bool) {
	n, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil && !errors.Is(err, strconv.ErrRange):
		return nil, kindNone, false
	case math.IsNaN(n):
		return nil, kindNone, true
	case math.IsInf(n, 0):
		text = strconv.FormatFloat(math.Copysign(math.MaxFloat64, n), 'g', -1, 64)
	case n == 0: // the server sorts -0 below 0
		text = strings.TrimPrefix(text, "-")
	}
	return json.Number(withFraction([]byte(text), 0)), kindNumber, json.Valid([]byte(text))
}

// plainDate returns ISO 8601, or the milliseconds since 1970 for a year that has no four digits.
func plainDate(parts object) (_ any, _ memberKind, ok bool) {
	text, _ := parts["$numberLong"].(string)
	ms, err := strconv.ParseInt(text, 10, 64)
	if at := time.UnixMilli(ms).UTC(); at.Year() >= 1 && at.Year() <= 9999 {
		text = at.Format("2006-01-02T15:04:05.999Z")
	}
	return text, kindDate, err == nil
}

// plainBinary returns the text of a UUID, or else base64.
func plainBinary(parts object) (_ any, _ memberKind, ok bool) {
	text, isText := parts["base64"].(string)
	data, _ := base64.StdEncoding.DecodeString(text) // other text is no UUID
	if len(data) == len(uuid.UUID{}) && parts["subType"] == "04" {
		text = uuid.UUID(data).String()
	}
	return text, kindID, isText
}
