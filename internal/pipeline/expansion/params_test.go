package expansion_test

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

func FuzzParseAddress(f *testing.F) {
	for _, url := range append(fixture.PastedURLs, "postgres://u:${env:P}@[::1]:5432/d%20b?sslmode=require",
		"postgres://${A:%} @0", "iceberg+file:///data/a@b?namespace=x", "mongodb://${a:b,c}:1,[::1]/x") {
		f.Add(url)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []connectors.Kind{connectors.KindSource, connectors.KindSink} {
			a, err := definition.ParseAddress(text, kind)
			if err != nil {
				continue
			}
			if again, err := definition.ParseAddress(a.URL(), kind); err != nil || !reflect.DeepEqual(a, again) {
				t.Errorf("%#v is printed as %s, which gives %#v, %v", a, a.URL(), again, err)
			}
			d := &definition.Definition{}
			if kind == connectors.KindSource && d.AddSource("", api.PipelineSource{URL: text}) == nil {
				expansion.NewBlueprint(d).SourceConfig(d.Sources[0], "")
			} else if kind == connectors.KindSink && d.AddTarget("", api.PipelineTarget{URL: text}) == nil {
				expansion.NewBlueprint(d).TargetConfig(d.Targets[0], d.Targets[0].Servers())
			}
		}
	})
}
