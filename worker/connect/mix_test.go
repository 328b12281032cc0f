package connect

import (
	"strings"
	"testing"

	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// The worker runs only what Java lacks, and what lies between that and the topic.
func TestSplitTransforms(t *testing.T) {
	t.Parallel()
	const unwrap = "io.debezium.transforms.ExtractNewRecordState"
	debezium := []*folder{{classes: []*connectorv1.Class{{Name: unwrap}}}}
	for _, x := range []struct {
		folders      []*folder
		source       bool
		java, worker string
	}{{nil, true, "a", "b,c"}, {nil, false, "c", "a,b"}, {debezium, true, "a,b,c", ""}, {debezium, false, "a,b,c", ""}} {
		config := map[string]string{
			"transforms": "a, b,c", "transforms.a.type": "Cast$Key", "transforms.b.type": unwrap, "transforms.c.type": "Filter",
		}
		java, worker := (&Hosts{folders: x.folders}).splitTransforms(config, x.source)
		if strings.Join(java, ",") != x.java || strings.Join(worker, ",") != x.worker {
			t.Errorf("%+v: Java runs %v, the worker %v", x, java, worker)
		}
	}
}

// Confluent's class runs from its plugin if there is one.
func TestSplitConverters(t *testing.T) {
	t.Parallel()
	const avro = "io.confluent.connect.avro.AvroConverter"
	config := map[string]string{"value.converter": avro, "value.converter.schema.registry.url": "http://registry"}
	confluent := &Hosts{folders: []*folder{{classes: []*connectorv1.Class{{Name: avro}}}}}
	if m := confluent.split(config); m.own != nil || m.java["value.converter"] != avro {
		t.Errorf("with the plugin: %+v", m)
	}
	if m := (&Hosts{}).split(config); m.own["value.converter"] != avro || len(m.check(t.Context())) > 0 {
		t.Errorf("without the plugin: %+v, %v", m, m.check(t.Context()))
	}
}
