package pipelinetest

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A step inside a sink encodes its results again. Names, types and added values must survive that.
func TestTargetStepKeepsSchemas(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, format := range []string{"protobuf", "avro", "json-schema", "debezium-json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			source := postgresDatabase(t, "REPLICATION")
			r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
			r.tg.steps = []rowStep{addingStep}
			keys, err := json.Marshal(scenario{format: format}.formatKeys(t))
			check(t, err)
			r.write(`CREATE TABLE t (id int PRIMARY KEY, part int, "Größe" numeric(5,2), "订单" date)`,
				"INSERT INTO t VALUES (1, 1, 1.5, '2024-02-29'), (2, 2, NULL, NULL)")
			r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q, config: %s}], verify: {repair: false},
				targets: [{url: %q, config: %s, steps: [{mapping: %q}]}]}`,
				source.url(), keys, r.tg.url, keys, addingStep.mapping))
			r.wait("copy")
			r.write("ALTER TABLE t ADD note text DEFAULT 'none'", "UPDATE t SET id = 3 WHERE id = 2")
			r.requireEqual("copy", source, r.tg)
		})
	}
}
