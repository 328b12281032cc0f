package pipe

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/tracing"
)

// Difference is a field in which two versions' outcomes for one record differ.
type Difference struct {
	// Field is a path in the JSON of a value, such as data[].email; or key, headers.NAME, topic, timestamp, value where it is no JSON, records where one makes
	// more of them than the other, and outcome where one fails the record and the other does not.
	Field string
	// A and B are what the two made, cut where they are long.
	A, B string
}

const (
	absent    = "(absent)"
	maxSample = 120
)

// Compare returns what differs between two outcomes for a record, each field once. Keeping a record is the same as making it anew as it was.
func Compare(in *kafka.Fetched, a, b *Outcome) []Difference {
	if a.Action == Keep && b.Action == Keep || tableevent.Is(in) {
		return nil
	}
	if (a.Action == Fail) != (b.Action == Fail) {
		return []Difference{{"outcome", describe(a), describe(b)}}
	}
	if a.Action == Fail {
		return nil // the reason is for people
	}
	x, y := Made(in, a), Made(in, b)
	if len(x) != len(y) {
		return []Difference{{"records", strconv.Itoa(len(x)), strconv.Itoa(len(y))}}
	}
	d := differ{seen: map[string]bool{}}
	for i := range x {
		d.message(&x[i], &y[i])
	}
	return d.found
}

// Differences returns what differs between two messages, each field once.
func Differences(a, b *kafka.Message) []Difference {
	d := differ{seen: map[string]bool{}}
	d.message(a, b)
	return d.found
}

func describe(o *Outcome) string {
	switch o.Action {
	case Fail:
		return cut("failed: " + o.Reason)
	case Drop:
		return "dropped"
	case Keep, Replace:
	}
	return "made"
}

// Made is what an outcome writes; an empty topic is the pipe's output.
func Made(in *kafka.Fetched, o *Outcome) []kafka.Message {
	switch o.Action {
	case Keep:
		return []kafka.Message{
			{Key: in.Key, Value: in.Value, Draft: in.Draft, Headers: in.Headers, TimestampMS: in.TimestampMS},
		}
	case Replace:
		out := slices.Clone(o.Records)
		for i := range out {
			if out[i].TimestampMS == 0 {
				out[i].TimestampMS = in.TimestampMS
			}
		}
		return out
	case Drop, Fail:
	}
	return nil
}

type differ struct {
	seen  map[string]bool
	found []Difference
}

func (d *differ) add(field, a, b string) {
	if !d.seen[field] {
		d.seen[field] = true
		d.found = append(d.found, Difference{field, cut(a), cut(b)})
	}
}

func (d *differ) message(a, b *kafka.Message) {
	if a.Topic != b.Topic {
		d.add("topic", orOutput(a.Topic), orOutput(b.Topic))
	}
	if a.TimestampMS != b.TimestampMS {
		d.add("timestamp", strconv.FormatInt(a.TimestampMS, 10), strconv.FormatInt(b.TimestampMS, 10))
	}
	d.bytes("key", "key.", a.Key, b.Key)
	d.bytes("value", "", a.Value, b.Value)
	first, second := tableevent.Without(a.Headers, tracing.Header), tableevent.Without(b.Headers, tracing.Header)
	if slices.EqualFunc(first, second, func(x, y kafka.Header) bool {
		return x.Key == y.Key && bytes.Equal(x.Value, y.Value)
	}) {
		return
	}
	x, y := headers(first), headers(second)
	before := len(d.found)
	for _, name := range slices.Sorted(maps.Keys(x)) {
		if v, ok := y[name]; !ok {
			d.add("headers."+name, x[name], absent)
		} else if v != x[name] {
			d.add("headers."+name, x[name], v)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(y)) {
		if _, ok := x[name]; !ok {
			d.add("headers."+name, absent, y[name])
		}
	}
	if len(d.found) == before {
		d.add("headers", fmt.Sprint(names(a.Headers)), fmt.Sprint(names(b.Headers))) // their order
	}
}

func orOutput(topic string) string {
	if topic == "" {
		return "(the output topic)"
	}
	return topic
}

func names(list []kafka.Header) (out []string) {
	for _, h := range list {
		out = append(out, h.Key)
	}
	return out
}

// headers by name; several of one name are one text.
func headers(list []kafka.Header) map[string]string {
	out := map[string]string{}
	for _, h := range list {
		v := text(h.Value)
		if had, ok := out[h.Key]; ok {
			v = had + ", " + v
		}
		out[h.Key] = v
	}
	return out
}

// bytes compares field by field where both are JSON.
func (d *differ) bytes(field, prefix string, a, b []byte) {
	if bytes.Equal(a, b) && (a == nil) == (b == nil) {
		return
	}
	x, okA := parse(a)
	y, okB := parse(b)
	if !okA || !okB {
		d.add(field, text(a), text(b))
		return
	}
	d.json(prefix, x, y) // what is only written another way is the same
}

// parse reads an object or a list; anything else is compared as it is.
func parse(b []byte) (any, bool) {
	if t := bytes.TrimSpace(b); len(t) == 0 || t[0] != '{' && t[0] != '[' {
		return nil, false
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	var v any
	err := dec.Decode(&v)
	return v, err == nil && !dec.More()
}

func (d *differ) json(path string, a, b any) {
	switch x := a.(type) {
	case map[string]any:
		if y, ok := b.(map[string]any); ok {
			d.objects(path, x, y)
			return
		}
	case []any:
		if y, ok := b.([]any); ok {
			d.lists(path, x, y)
			return
		}
	default:
		if a == b { // text, numbers, booleans and null; never objects or lists
			return
		}
	}
	d.add(named(path), show(a), show(b))
}

func (d *differ) objects(path string, a, b map[string]any) {
	for _, k := range slices.Sorted(maps.Keys(a)) {
		if v, ok := b[k]; ok {
			d.json(path+k+".", a[k], v)
		} else {
			d.add(named(path+k+"."), show(a[k]), absent)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(b)) {
		if _, ok := a[k]; !ok {
			d.add(named(path+k+"."), absent, show(b[k]))
		}
	}
}

func (d *differ) lists(path string, a, b []any) {
	inner := "[]."
	if path != "" {
		inner = named(path) + inner
	}
	for i := range min(len(a), len(b)) {
		d.json(inner, a[i], b[i])
	}
	if len(a) != len(b) {
		d.add(named(inner), fmt.Sprintf("%d items", len(a)), fmt.Sprintf("%d items", len(b)))
	}
}

// named is a path without the dot behind it.
func named(path string) string {
	if path == "" {
		return "value"
	}
	return path[:len(path)-1]
}

func show(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}

func text(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case utf8.Valid(b):
		return string(b)
	}
	return hex.EncodeToString(b[:min(len(b), maxSample)])
}

func cut(s string) string {
	if len(s) <= maxSample {
		return s
	}
	n := maxSample
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}
