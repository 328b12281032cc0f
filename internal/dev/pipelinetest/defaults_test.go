package pipelinetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// addedColumns has the new columns of each table. Those that need a reload have their own table, because the reload
// would hide a fault of the others.
var addedColumns = map[string][][]string{
	"postgres": {
		{
			"int DEFAULT -7", "boolean DEFAULT false", `text DEFAULT 'it''s \é'`, "varchar(9) DEFAULT ''", "real DEFAULT 0.1",
			"numeric(5,2) DEFAULT 1.5", "numeric DEFAULT 0.125", "date DEFAULT '1970-01-01'", "time DEFAULT '01:02:03'",
			"timestamp DEFAULT '2024-02-29 01:02:03.5'", "timestamptz DEFAULT '2024-02-29 01:02:03+05'",
			`bytea DEFAULT '\x00ff'`, `jsonb DEFAULT '{"a":1}'`, "char(3) DEFAULT 'a'",
		},
		{"int[] DEFAULT '{7,NULL}'"},
		{"interval DEFAULT '1 hour'"},
		{"bit(3) DEFAULT '101'"},
		{"timestamptz DEFAULT 'epoch'"},
		{"point DEFAULT '(1,2)'"},
	},
	"mariadb": {{
		"int NOT NULL", "bigint unsigned DEFAULT 18446744073709551615", "text DEFAULT 'é'", "varbinary(4) DEFAULT 'ab'",
		"decimal(5,2) DEFAULT 1.5", "enum('a','b') DEFAULT 'b'", "set('a','b') DEFAULT 'b'", "float DEFAULT 0.1",
		"date DEFAULT '2024-02-29'", "time DEFAULT '01:02:03'", "datetime DEFAULT '2024-02-29 01:02:03'",
	}, {"uuid NOT NULL"}, {"inet6 NOT NULL"}},
}

// A row that is older than a column must equal a later row, whatever a format or a transform makes of the default.
func TestAddedDefaults(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	registry := testkit.Registry(t, "", "").URL
	unwrap := map[string]string{
		"transforms": "u,c,r", "transforms.u.type": "io.debezium.transforms.ExtractNewRecordState",
		"transforms.c.type": "MaskField$Value", "transforms.c.fields": "c2", "transforms.c.replacement": "***",
		"transforms.r.type": "ReplaceField$Value", "transforms.r.renames": "c1:other",
	}
	protobuf := map[string]string{"value.converter": "protobuf", "value.converter.schema.registry.url": registry}
	for kind, tables := range addedColumns {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			newSource, n := sourceServer(t, kind), startNode(t)
			for name, config := range map[string][2]map[string]string{
				"canal": {{}}, "json": {{"value.converter": "json"}}, "protobuf": {protobuf},
				"canal-transformed": {{}, unwrap}, "protobuf-transformed": {protobuf, unwrap},
			} {
				t.Run(name, func(t *testing.T) { n.checkAddedDefaults(t, name, newSource(t), tables, config[0], config[1]) })
			}
		})
	}
}

func (n node) checkAddedDefaults(
	t *testing.T, name string, source *database, tables [][]string, format, transforms map[string]string,
) {
	copied, config := postgresDatabase(t, ""), map[string]string{}
	maps.Copy(config, format)
	maps.Copy(config, transforms)
	text, err := json.Marshal(map[string]any{
		"pipeline": name,
		"sources":  []any{map[string]any{"url": source.url(), "config": config}},
		"targets":  []any{map[string]any{"url": copied.url(), "config": format}},
	})
	check(t, err)
	file := filepath.Join(t.TempDir(), "pipeline.yaml")
	check(t, os.WriteFile(file, text, 0o600))
	for i := range tables {
		execute(t, source.db, fmt.Sprintf("CREATE TABLE t%d(id int PRIMARY KEY)", i))
		execute(t, source.db, fmt.Sprintf("INSERT INTO t%d VALUES (1)", i))
	}
	output(t, n.pipeline("create", "-f", file))
	defer output(t, n.pipeline("delete", name, "--clean"))
	output(t, n.pipeline("wait", name, "--timeout", waitLimit.String()))
	for i, columns := range tables {
		var clauses []string
		for j, column := range columns {
			clauses = append(clauses, fmt.Sprintf("ADD c%d %s", j, column))
		}
		execute(t, source.db, fmt.Sprintf("ALTER TABLE t%d %s", i, strings.Join(clauses, ", ")))
		execute(t, source.db, fmt.Sprintf("INSERT INTO t%d(id, c0) SELECT 2, c0 FROM t%[1]d", i))
	}
	output(t, n.pipeline("wait", name, "--timeout", waitLimit.String()))
	for i := range tables {
		got, err := copied.query(fmt.Sprintf("SELECT (to_jsonb(t) - 'id')::text FROM t%d t ORDER BY id", i))
		check(t, err)
		if len(got.rows) != 2 || !reflect.DeepEqual(got.rows[0], got.rows[1]) {
			t.Errorf("the older and the later row of t%d differ: %s", i, got.rows)
		}
	}
}
