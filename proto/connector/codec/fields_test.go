package codec

import (
	"fmt"
	"reflect"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// filler sets every field that it can reach from a value. It finds the fields by reflection, so it also sets new ones.
type filler struct {
	t *testing.T
	n int
	// only is the number of the one boolean that becomes true, so that swapped booleans show. bools counts them.
	only, bools int
	depth       map[reflect.Type]int
}

func (f *filler) fill(v reflect.Value) {
	f.n++
	switch p := v.Addr().Interface().(type) {
	case *record.Datum:
		*p = record.Int(int64(f.n))
		return
	case *configdef.Mentions:
		p.Sprintf("set %s", configdef.Ref("key"+strconv.Itoa(f.n)))
		return
	case *record.Header: // the contract has no schemas: a typed value travels as its text
		*p = record.TextHeader("key"+strconv.Itoa(f.n), "text")
		if f.depth[reflect.TypeFor[record.Envelope]()] == 0 {
			f.fill(reflect.ValueOf(&p.Row).Elem())
		}
		if n := v.NumField(); n != 4 {
			f.t.Fatalf("record.Header has %d fields: set the new ones here", n)
		}
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(f.bools == f.only)
		f.bools++
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(f.n%100 + 1))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(f.n%100 + 1))
	case reflect.String:
		v.SetString("text" + strconv.Itoa(f.n))
	case reflect.Pointer, reflect.Slice:
		if f.depth[v.Type().Elem()] == 2 {
			return // a recursive type ends here
		}
		if v.Kind() == reflect.Pointer {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem())
		} else {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			f.fill(v.Index(0))
		}
	case reflect.Struct:
		f.depth[v.Type()]++
		for _, field := range v.Fields() {
			if field.Kind() != reflect.Interface || v.Type() != reflect.TypeFor[record.Record]() {
				f.fill(field)
			}
		}
		f.depth[v.Type()]--
		if c, ok := reflect.TypeAssert[*record.Column](v.Addr()); ok && !c.HasDefault {
			c.Default = ""
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		f.fill(key)
		f.fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	default:
		f.t.Fatalf("the test cannot fill a %s", v.Type())
	}
}

// TestEveryField fails if connector.v1 drops a field of a record, a change, a table or a column.
// The message also passes
// through the generated code, so each field must be in connector.proto.
func TestEveryField(t *testing.T) {
	t.Parallel()
	for only, bools := 0, 1; only < bools; only++ {
		f := filler{t: t, only: only, depth: map[reflect.Type]int{}}
		var want record.Record
		key, change := &record.KeyRow{}, &record.ChangeEvent{}
		for _, p := range []any{&want, key, change} {
			f.fill(reflect.ValueOf(p).Elem())
		}
		change.Source.Reload = false // sinks get it as the header millrace.reload
		change.Source.Context = ""   // and this as millrace.context
		want.Key, want.Value, bools = key, change, f.bools

		body, err := (&Writer{}).Append(nil, &want)
		if err != nil {
			t.Fatal(err)
		}
		var m connectorv1.SinkRecords
		if err := proto.Unmarshal(body, &m); err != nil {
			t.Fatal(err)
		}
		if err := protorange.Range(m.ProtoReflect(), isDeclared); err != nil {
			t.Fatal(err)
		}
		if body, err = proto.Marshal(&m); err != nil {
			t.Fatal(err)
		}
		got, err := (&Reader{}).Records(body, nil)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]record.Record{want}, got, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("connector.v1 changes the record (-sent +received):\n%s", diff)
		}
	}
}

func isDeclared(p protopath.Values) error {
	if m, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok && len(m.GetUnknown()) > 0 {
		return fmt.Errorf("%s has a field that connector.proto does not declare", p.Path)
	}
	return nil
}

// TestManyTables checks that each record keeps its table when a stream has more tables than ids.
func TestManyTables(t *testing.T) {
	t.Parallel()
	w, r := Writer{}, Reader{}
	for message := range 3 {
		dst, at := w.Begin(nil, SinkRecords)
		name := func(i int) string { return fmt.Sprint(message, "-", i) }
		for i := range tablesMax + 10 {
			var err error
			dst, err = w.Append(dst, &record.Record{Value: &record.ChangeEvent{Table: &record.Table{Name: name(i)}}})
			if err != nil {
				t.Fatal(err)
			}
		}
		got, err := r.Records(dst[at:], nil)
		if err != nil || len(r.tables) > 2*tablesMax {
			t.Fatalf("%d tables, %v", len(r.tables), err)
		}
		for i := range got {
			if table := got[i].Value.(*record.ChangeEvent).Table.Name; table != name(i) {
				t.Fatalf("a record of table %s has arrived with table %s", name(i), table)
			}
		}
	}
}
