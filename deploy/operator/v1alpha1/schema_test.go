package v1alpha1

import (
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	apiext "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// The types have the fields of the schemas in the chart: Kubernetes would drop any other.
func TestFieldsOfSchemas(t *testing.T) {
	t.Parallel()
	for file, o := range map[string]any{"connectors": Connector{}, "functions": Function{}, "pipelines": Pipeline{}} {
		text, err := os.ReadFile("../../helm/files/crds/" + file + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		var crd apiext.CustomResourceDefinition
		if err := yaml.UnmarshalStrict(text, &crd); err != nil {
			t.Fatal(err)
		}
		inSchema, inType := map[string]bool{}, map[string]bool{}
		properties(inSchema, "", *crd.Spec.Versions[0].Schema.OpenAPIV3Schema)
		fields(inType, "", reflect.TypeOf(o))
		maps.DeleteFunc(inType, func(path string, _ bool) bool {
			return path == ".kind" || path == ".apiVersion" || strings.HasPrefix(path, ".metadata")
		})
		maps.DeleteFunc(inSchema, func(path string, _ bool) bool { return strings.HasPrefix(path, ".spec.config.") })
		if a, b := slices.Sorted(maps.Keys(inSchema)), slices.Sorted(maps.Keys(inType)); !slices.Equal(a, b) || len(a) < 15 {
			t.Errorf("%s: the schema has\n%v\nthe type\n%v", file, a, b)
		}
	}
}

func properties(to map[string]bool, path string, s apiext.JSONSchemaProps) {
	if s.Items != nil {
		s = *s.Items.Schema
	}
	for name, p := range s.Properties {
		to[path+"."+name] = true
		properties(to, path+"."+name, p)
	}
}

func fields(to map[string]bool, path string, t reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t == reflect.TypeFor[metav1.Time]() {
		return
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			fields(to, path, f.Type)
			continue
		}
		to[path+"."+name] = true
		fields(to, path+"."+name, f.Type)
	}
}
