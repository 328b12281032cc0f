package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

func TestRouterNamesTablesAsPlanned(t *testing.T) {
	const format = "copy_${table}"
	router := &recordRouter{
		cfg: parseConfig(t, tokens), byTopic: map[string]string{"mapped": "fixed"}, namer: tables.Namer{Format: format},
		owners: tables.NewOwners(connectors.TaskContext{}, keyTableFormat, format),
	}
	src := shop("t", "id int")
	for topic, want := range map[string]string{"mapped": "fixed", "other": "copy_t"} {
		sample := &record.Record{Topic: topic, Value: event(src, record.OpCreate, record.Int(1))}
		name, _, err := router.locateSample(t.Context(), sample)
		if planned := router.plannedName(topic, src); name != want || planned != want || err != nil {
			t.Errorf("topic %s: table %q, planned %q, %v", topic, name, planned, err)
		}
	}
}
