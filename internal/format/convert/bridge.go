package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Bridge carries keys and values between the worker and a plugin of Kafka Connect, as the JSON with schemas of Kafka
// Connect's JsonConverter. The worker can then run its own converters and transforms for the plugin. A Bridge belongs
// to one goroutine.
type Bridge struct {
	enc    Encoder
	dec    Decoder
	unfold *Unfolder
}

var (
	bridged       = connectOptions{schemas: true, given: true}
	optionalText  = record.Schema{Type: record.TypeString, Optional: true}
	optionalBytes = record.Schema{Type: record.TypeBytes, Optional: true}
)

// NewBridge makes a Bridge.
func NewBridge() *Bridge {
	b := &Bridge{unfold: NewUnfolder()}
	b.unfold.forConverter = true
	return b
}

// FromPlugin replaces the bytes that a plugin has written for a record's key and value by their values.
func (b *Bridge) FromPlugin(r *record.Record) (err error) {
	key, _ := r.Key.([]byte)
	if r.Key, err = b.Read(key); err != nil {
		return fmt.Errorf("the plugin's key: %w", err)
	}
	value, _ := r.Value.([]byte)
	if r.Value, err = b.Read(value); err != nil {
		return fmt.Errorf("the plugin's value: %w", err)
	}
	return nil
}

// Read returns the value of bytes that a plugin has written.
func (b *Bridge) Read(data []byte) (any, error) { return b.dec.connectJSON(&bridged, data) }

// ToPlugin replaces a record's key and value by the bytes that a plugin reads. A change event becomes Debezium's
// envelope.
func (b *Bridge) ToPlugin(r *record.Record) (err error) {
	if r.Key, err = b.write(r.From(), r.Key); err != nil {
		return fmt.Errorf("key: %w", err)
	}
	if r.Value, err = b.write(r.From(), r.Value); err != nil {
		return fmt.Errorf("value: %w", err)
	}
	return nil
}

// write is Write for a record's field, in which null must be a plain nil.
func (b *Bridge) write(topic string, v any) (any, error) {
	out, err := b.Write(topic, v)
	if out == nil {
		return nil, err
	}
	return out, nil
}

// Write returns the bytes that a plugin reads of a key or value, or nil for null. Schemas are named after topic.
func (b *Bridge) Write(topic string, v any) (_ []byte, err error) {
	switch x := v.(type) {
	case *record.KeyRow:
		v, err = b.unfold.Key(topic, x)
	case *record.ChangeEvent:
		v, err = b.unfold.Value(topic, x)
	case string:
		v = &record.Typed{Schema: &optionalText, Value: x}
	case []byte:
		v = &record.Typed{Schema: &optionalBytes, Value: x}
	}
	if err == nil {
		err = checkNumbers(nil, v)
	}
	if err != nil {
		return nil, err
	}
	out, ok, err := b.enc.plain(nil, JSON, &bridged, v)
	if !ok {
		return nil, err
	}
	return out, nil
}

// checkNumbers rejects values that JSON has as text although their schema is a number, such as NaN or a zero date.
// JsonConverter would read them as 0 (I5).
func checkNumbers(s *record.Schema, v any) error {
	switch x := v.(type) {
	case *record.Typed:
		return checkNumbers(x.Schema, x.Value)
	case *record.Struct:
		for i := 0; x != nil && i < len(x.Values); i++ {
			if err := checkNumbers(x.Schema.Fields[i].Schema, x.Values[i]); err != nil {
				return fmt.Errorf("field %s: %w", x.Schema.Fields[i].Name, err)
			}
		}
	case []any:
		for i := 0; s != nil && i < len(x); i++ {
			if err := checkNumbers(s.Items, x[i]); err != nil {
				return err
			}
		}
	case map[string]any:
		for _, item := range x {
			if s == nil {
				break
			}
			if err := checkNumbers(s.Items, item); err != nil {
				return err
			}
		}
	case float64:
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return fmt.Errorf("cannot pass %v to a Java plugin, which would read it as 0", x)
		}
	case string:
		if s != nil && s.Type != record.TypeString {
			return fmt.Errorf("cannot pass %q to a Java plugin as a value of type %s", x, s.Type)
		}
	}
	return nil
}

// PluginDecoder is a Decoder that makes row changes like those that sinks for Debezium's events expect.
type PluginDecoder struct {
	*Decoder
	typed cache[record.Table]
}

// Decode appends the records of a message to dst. The key of a row change is the row's primary key, with its types,
// unless the message has another key. An update that changes the primary key becomes a delete and a create.
func (d *PluginDecoder) Decode(dst []record.Record, m kafka.Fetched) ([]record.Record, error) {
	first := len(dst)
	dst, err := d.Decoder.Decode(dst, m)
	if err != nil {
		return dst, err
	}
	rows := append([]record.Record(nil), dst[first:]...)
	dst = dst[:first]
	for _, r := range rows {
		c, _ := r.Value.(*record.ChangeEvent)
		if c != nil {
			c.Table = d.withBooleans(c.Table)
		} else if m.Value == nil && d.s.value == CanalJSON {
			r.Key = typedKey(r.Key)
		}
		if c == nil || c.Before == nil && c.After == nil || !keyedByRow(r.Key, c.Table) {
			dst = append(dst, r)
			continue
		}
		if c.Op == record.OpUpdate && changesKey(c) {
			gone, made := *c, *c
			gone.Op, gone.After, made.Op, made.Before = record.OpDelete, nil, record.OpCreate, nil
			dst, c = append(dst, withKey(r, &gone)), &made
		}
		unknown, marked := tableevent.Value(m.Headers, tableevent.ChangedHeader)
		if c.Op == record.OpUpdate && marked && string(unknown) != "[]" {
			c.Before = nil // it would repeat new values
		}
		dst = append(dst, withKey(r, c))
	}
	return dst, nil
}

// typedKey returns the key of a tombstone as a struct, because JDBC sinks reject keys without a schema. A tombstone has
// no column types, so they follow from the JSON. Other keys stay as they are.
func typedKey(key any) any {
	f := objectFrom(key)
	if !f.ok || f.schemas != nil {
		return key
	}
	out := &record.Struct{Schema: &record.Schema{Type: record.TypeStruct}, Values: f.values}
	for i, name := range f.names {
		s := &record.Schema{Type: record.TypeInt64}
		switch v := f.values[i].(type) {
		case int64:
		case string:
			s.Type = record.TypeString
		case json.Number:
			n, err := v.Int64()
			if err != nil {
				return key
			}
			out.Values[i] = n
		default:
			return key
		}
		out.Schema.Fields = append(out.Schema.Fields, record.Field{Name: name, Schema: s})
	}
	return out
}

// withBooleans returns t with PostgreSQL's boolean columns as booleans. Canal JSON is read with MySQL's types, where
// boolean is a number.
func (d *PluginDecoder) withBooleans(t *record.Table) *record.Table {
	if known := d.typed.of(t); known != nil {
		return known
	}
	typed := *t
	typed.Columns = slices.Clone(t.Columns)
	for i := range typed.Columns {
		if c := &typed.Columns[i]; c.Type == "boolean" {
			c.Family, c.Length = record.FamilyBit, 1
		}
	}
	return d.typed.put(t, &typed)
}

// keyedByRow reports whether a table has a primary key, and a message's key is missing or consists of its columns.
func keyedByRow(key any, t *record.Table) bool {
	names, object := key.(map[string]any)
	if !object || len(names) != len(t.Key) {
		return key == nil && len(t.Key) > 0
	}
	for _, at := range t.Key {
		if _, ok := names[t.Columns[at].Name]; !ok {
			return false
		}
	}
	return len(t.Key) > 0
}

// changesKey reports whether an update changes a column of the primary key.
func changesKey(c *record.ChangeEvent) bool {
	for _, at := range c.Table.Key {
		if c.Before != nil && !c.Before[at].Equal(c.After[at]) {
			return true
		}
	}
	return false
}

// withKey returns r with the change c and the key of its row.
func withKey(r record.Record, c *record.ChangeEvent) record.Record {
	row := c.After
	if row == nil {
		row = c.Before
	}
	r.Key, r.Value = &record.KeyRow{Table: c.Table, Row: row}, c
	return r
}

// PluginConfig returns the converters of a plugin's config. Kafka Connect's class JsonConverter has schemas by default.
func PluginConfig(given map[string]string) Config {
	options := func(prefix string) map[string]string {
		out := map[string]string{}
		for k, v := range given {
			if rest, ok := strings.CutPrefix(k, prefix); ok {
				out[rest] = v
			}
		}
		return out
	}
	return Config{
		Key: given["key.converter"], Value: given["value.converter"], JSONSchemas: true,
		KeyOptions: options(keyPrefix), ValueOptions: options(valuePrefix),
	}
}

// Named returns Millrace's name of the converter that a config names; false: Millrace has no such converter.
func Named(given string) (string, bool) {
	name := cmp.Or(aliases[given], given)
	return name, slices.Contains(Names(), name)
}
