package convert

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

// Java's JsonConverter reads text as 0 where the schema has a number, so such values must not reach it.
func TestBridgeRejectsWhatJavaReadsAsZero(t *testing.T) {
	t.Parallel()
	double, day := &record.Schema{Type: record.TypeDouble}, &record.Schema{Type: record.TypeInt32}
	for want, field := range map[string]record.Typed{
		"NaN":        {Schema: double, Value: math.NaN()},
		"+Inf":       {Schema: &record.Schema{Type: record.TypeArray, Items: double}, Value: []any{1.0, math.Inf(1)}},
		"-Inf":       {Schema: &record.Schema{Type: record.TypeMap, Items: double}, Value: map[string]any{"a": math.Inf(-1)}},
		"0000-00-00": {Schema: day, Value: "0000-00-00"},
	} {
		row := &record.Schema{Type: record.TypeStruct, Fields: []record.Field{{Name: "f", Schema: field.Schema}}}
		err := NewBridge().ToPlugin(&record.Record{Value: &record.Struct{Schema: row, Values: []any{field.Value}}})
		if err == nil || !strings.Contains(err.Error(), "field f") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v", want, err)
		}
	}
}

// Text, bytes and null keep their types on the way to a plugin and back.
func TestBridgeKeepsTypes(t *testing.T) {
	t.Parallel()
	b, r := NewBridge(), record.Record{Key: []byte("1"), Value: nil}
	if err := b.ToPlugin(&r); err != nil || r.Value != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	if err := b.FromPlugin(&r); err != nil || r.Value != nil {
		t.Fatalf("%+v, %v", r, err)
	}
	if key, _ := r.Key.(*record.Typed); key == nil || key.Schema.Type != record.TypeBytes {
		t.Errorf("the key is %#v", r.Key)
	}
}
