package pipelinetest

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// flinkColumn has a column's types and two values. shown is the SQL for the text of Flink's value, with
// the column as $, if a cast does not give it.
type flinkColumn struct{ sql, flink, first, second, shown string }

func flinkColumns(kind string) []flinkColumn {
	const early, late = "'1999-12-31 23:59:59.123456'", "'2024-02-29 00:00:01.000001'"
	return append([]flinkColumn{
		{"varchar(40)", "STRING", "'pin-1'", "'pin-2'", ""},
		{"text", "STRING", `'Grüße "😀"'`, "''", ""},
		{"smallint", "SMALLINT", "-32768", "0", ""},
		{"bigint", "BIGINT", "9223372036854775807", "-1", ""},
		{"decimal(30,4)", "DECIMAL(30,4)", "12345678901234567890123456.7891", "-0.0001", ""},
		{"double precision", "DOUBLE", "0.1", "-1234.5", ""},
		{"date", "DATE", "'1969-07-20'", "'9999-12-31'", ""},
		{"time", "TIME", "'23:59:59'", "'00:00:00'", ""},
		{"json", "STRING", `'{"a": [1, null]}'`, "'[]'", ""},
	}, map[string][]flinkColumn{
		"mariadb": {
			{"boolean", "TINYINT", "true", "false", ""},
			{"bigint unsigned", "DECIMAL(20,0)", "18446744073709551615", "1", ""},
			{"float", "FLOAT", "1.5", "-0.25", ""},
			{"datetime(6)", "TIMESTAMP(6)", early, late, ""},
			{"timestamp(6) NULL", "TIMESTAMP(6)", early, late, ""},
			{"enum('a','b')", "STRING", "'a'", "'b'", ""},
			{"varbinary(9)", "STRING", "x'41ff'", "''", "CONVERT($ USING latin1)"},
		},
		"postgres": {
			{"boolean", "BOOLEAN", "true", "false", "$::text"},
			{"real", "FLOAT", "1.5", "-0.25", ""},
			{"timestamp", "TIMESTAMP(6)", early, late, ""},
			{"timestamptz", "TIMESTAMP(6)", early, late, "$::timestamp::text"},
			{"uuid", "STRING", "gen_random_uuid()", "gen_random_uuid()", ""},
			{"int[]", "STRING", "'{1,2}'", "'{}'", ""},
			{"bytea", "STRING", `'\x41ff'`, "''", "convert_from($, 'latin1')"},
		},
	}[kind]...)
}

// Flink's changelog of a topic adds up to the source's table, also behind a mask.
func TestFlinkReadsTopics(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		defined, declared, shown, first, changes := "id int PRIMARY KEY", "id INT", "id", "", "id = id"
		for i, c := range flinkColumns(r.source.kind) {
			name := fmt.Sprint("c", i)
			if c.shown == "" {
				c.shown = "CASE WHEN $ IS NOT NULL THEN concat($) END"
			}
			defined, declared = defined+", "+name+" "+c.sql, declared+", "+name+" "+c.flink
			first, changes = first+", "+c.first, changes+", "+name+" = "+c.second
			shown += ", " + strings.ReplaceAll(c.shown, "$", name) + " AS " + name
		}
		tables := []string{"plain", "masked_early", "masked_late"}
		if r.source.isPostgres() {
			tables = append(tables, "plain_keyed", "masked_early_keyed") // the log has only their old keys
		}
		for _, table := range tables {
			r.write(fmt.Sprintf("CREATE TABLE %s (%s); INSERT INTO %[1]s VALUES (1%[3]s), (2%[3]s)", table, defined, first))
			if r.source.isPostgres() && !strings.HasSuffix(table, "keyed") {
				r.write("ALTER TABLE " + table + " REPLICA IDENTITY FULL")
			}
		}
		r.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q, config: {value.converter.canal.enum.mode: name}}],
			steps: [{tables: ["masked_early*"], mapping: 'row.change("c0", "*")'}],
			targets: [{url: "kafka:///${table}?partitions=3", truncations: omit,
				steps: [{tables: [masked_late], mapping: 'row.change("c0", "*")'}]}]}`, r.source.url()))
		r.wait("p")
		for _, table := range tables {
			r.write(fmt.Sprintf("DELETE FROM %s; TRUNCATE %[1]s; INSERT INTO %[1]s VALUES (1%s)", table, first))
			r.write(fmt.Sprintf(`INSERT INTO %s VALUES (3%s), (4%[2]s), (5%[2]s); INSERT INTO %[1]s (id) VALUES (6), (7);
				UPDATE %[1]s SET %[3]s WHERE id IN (1, 6); UPDATE %[1]s SET c1 = NULL WHERE id = 3;
				UPDATE %[1]s SET c0 = 'pin-3' WHERE id = 3; UPDATE %[1]s SET id = 8 WHERE id = 4;
				DELETE FROM %[1]s WHERE id = 5; ALTER TABLE %[1]s ADD later int; UPDATE %[1]s SET later = 1`,
				table, first, changes))
		}
		r.wait("p")
		r.awaitStatus("p", "plain was truncated")
		for _, table := range tables {
			t.Run(table, func(t *testing.T) {
				var values [][]byte
				for _, m := range committedMessages(t, r.embeddedKafka(), table) {
					values = append(values, m.Value)
				}
				got := foldChangelog(t, testkit.FlinkChangelog(t, declared, values), !strings.HasSuffix(table, "keyed"))
				want, err := r.source.query("SELECT " + shown + " FROM " + table)
				check(t, err)
				if len(got) != len(want.rows) {
					t.Errorf("Flink has %d rows, want %d", len(got), len(want.rows))
				}
				for _, original := range want.rows {
					if strings.HasPrefix(table, "masked") && original["c0"] != nil {
						original["c0"] = "*"
					}
					requireFlinkRow(t, got[textOf(original["id"])], original)
				}
			})
		}
	})
}

func requireFlinkRow(t *testing.T, got, want row) {
	for name, value := range want {
		if (got[name] == nil) != (value == nil) || value != nil && fmt.Sprint(got[name]) != textOf(value) {
			t.Errorf("row %s, column %s: Flink has %v, want %s", textOf(want["id"]), name, got[name], textOf(value))
		}
	}
}

// foldChangelog returns the rows by their ids. If exact, each retraction must equal the row that it
// removes, or Flink's sums and joins would be wrong.
func foldChangelog(t *testing.T, changelog []string, exact bool) map[string]row {
	rows := map[string]row{}
	for _, line := range changelog {
		var changed row
		decoder := json.NewDecoder(strings.NewReader(line[len("+I "):]))
		decoder.UseNumber()
		check(t, decoder.Decode(&changed))
		id := fmt.Sprint(changed["id"])
		if line[0] == '+' {
			rows[id] = changed
			continue
		}
		if exact && !maps.Equal(rows[id], changed) {
			t.Errorf("%s does not retract %v", line, rows[id])
		}
		delete(rows, id)
	}
	return rows
}
