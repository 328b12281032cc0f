package v1alpha1

import (
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/randfill"
)

// A copy is equal, and shares no memory that somebody could write to.
func TestDeepCopy(t *testing.T) {
	t.Parallel()
	fill := randfill.NewWithSeed(1).NilChance(0).NumElements(1, 3).Funcs(
		func(s *Settings, _ randfill.Continue) { *s = Settings{"a": map[string]any{"b": "c"}} },
		func(s *map[string]any, _ randfill.Continue) { *s = map[string]any{"a": map[string]any{"b": "c"}} },
	)
	for _, o := range []runtime.Object{&Connector{}, &ConnectorList{}, &Function{}, &FunctionList{}, &PipelineList{}} {
		fill.Fill(o)
		c := o.DeepCopyObject()
		if !reflect.DeepEqual(o, c) {
			t.Errorf("the copy of %T differs:\n%+v\n%+v", o, o, c)
		}
		shared(t, reflect.TypeOf(o).String(), reflect.ValueOf(o), reflect.ValueOf(c))
	}
}

func shared(t *testing.T, path string, a, b reflect.Value) {
	t.Helper()
	kind := a.Kind()
	if kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice {
		if a.IsNil() {
			if a.Type() != reflect.TypeFor[*metav1.Time]() { // it fills itself, and leaves pointers to it alone
				t.Errorf("%s was not filled", path)
			}
			return
		}
		if a.Pointer() == b.Pointer() && a.Type().String() != "*time.Location" {
			t.Errorf("%s is shared", path)
		}
	}
	switch kind {
	case reflect.Pointer, reflect.Interface:
		if a.Type().String() != "*time.Location" {
			shared(t, path, a.Elem(), b.Elem())
		}
	case reflect.Struct:
		for i := range a.NumField() {
			if a.Type().Field(i).IsExported() {
				shared(t, path+"."+a.Type().Field(i).Name, a.Field(i), b.Field(i))
			}
		}
	case reflect.Slice:
		for i := range a.Len() {
			shared(t, path, a.Index(i), b.Index(i))
		}
	case reflect.Map:
		for _, k := range a.MapKeys() {
			shared(t, path, a.MapIndex(k), b.MapIndex(k))
		}
	default: // holds no other values
	}
}
