package pipelinetest

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/api"
)

// In statements, {t} is the name of the scenario's copy. Each source table starts with 20 rows.
const (
	createTable = "CREATE TABLE {t} (id int PRIMARY KEY, label varchar(60), n int NOT NULL, extra varchar(20))"
	// earlyWrites give the rows 1 and 4 a past, before the change.
	earlyWrites = "UPDATE {t} SET label = 'second' WHERE id = 1; DELETE FROM {t} WHERE id = 4"
	// lateWrites follow the change. Their literals also fit columns that have become text.
	lateWrites = "INSERT INTO {t} (id, label, n) VALUES ('900', '{t}" + lateLabel + "', '9000');" +
		"UPDATE {t} SET label = 'updated' WHERE id = '2'; DELETE FROM {t} WHERE id = '3'"
	lateLabel = " late"
	// otherRows replace the first rows. They lack the keys 1 and 4 to 20.
	otherRows = " (id, label, n) VALUES (2, 'other 2', 2), (3, 'other 3', 3), (30, 'other 30', 30)"
)

// lifeScenario is one event in the life of a copy. Afterwards the copy must equal its source, and
// the view, grant and index of an analyst must work on the table of that name.
type lifeScenario struct {
	name string
	// sources are the suffixes of the source tables. The default is one table without a suffix.
	sources []string
	// prepare runs at the source before the pipeline exists, and change is the event.
	prepare, change statements
	// act is a part of the event that is no statement.
	act func(r *lifeRun, table string) error
	// intervene is what the user does in one target while the pipeline cannot continue.
	intervene func(r *lifeRun, c *lifeCase) error
	// retyped is a column that changes its type. The view reads it.
	retyped string
	// renamed is the suffix of the table's name after the event. The analyst attaches nothing then,
	// because most views name their table.
	renamed string
	// vacated is true if the copy has another name for a moment. Iceberg's hadoop catalog cannot
	// rename, so there the table gets a new UUID.
	vacated bool
	// designed lets the analyst create the table. Its definition must stay.
	designed bool
	// past are the rows whose first label must survive, in the copy or in a table NAME__old_HASH.
	past []int
	// pastOf is the suffix of their source table, if that is a dropped shard.
	pastOf string
	// pastIn is the suffix of the copy that must have them, if their table has got that name.
	pastIn string
	// removed is a column whose values must leave the target.
	removed string
}

// statements has the SQL for PostgreSQL, and then that for MySQL and MariaDB if it differs.
type statements []string

// firstRows returns the statement that fills a table.
func firstRows(count int) string {
	var rows []string
	for id := 1; id <= count; id++ {
		rows = append(rows, fmt.Sprintf("(%d, '{t} %[1]d', %[1]d0, 'secret')", id))
	}
	return "INSERT INTO {t} VALUES " + strings.Join(rows, ", ")
}

func retype(column, typ string) statements {
	return statements{
		fmt.Sprintf("ALTER TABLE {t} ALTER %s TYPE %s", column, typ),
		fmt.Sprintf("ALTER TABLE {t} MODIFY %s %s NOT NULL", column, typ),
	}
}

var (
	filledTable = statements{createTable + "; " + firstRows(20)}
	addColumn   = statements{"ALTER TABLE {t} ADD added int DEFAULT 7"}
	otherKey    = statements{
		"ALTER TABLE {t} DROP CONSTRAINT {t}_pkey, ADD PRIMARY KEY (n)",
		"ALTER TABLE {t} DROP PRIMARY KEY, ADD PRIMARY KEY (n)",
	}
	swapNames = statements{
		"ALTER TABLE {t} RENAME TO {t}_x; ALTER TABLE {t}_b RENAME TO {t}; ALTER TABLE {t}_x RENAME TO {t}_b",
		"RENAME TABLE {t} TO {t}_x, {t}_b TO {t}, {t}_x TO {t}_b",
	}
	truncate = statements{"TRUNCATE TABLE {t}; INSERT INTO {t}" + otherRows}
	recreate = statements{"DROP TABLE {t}; " + createTable + "; INSERT INTO {t}" + otherRows}
	shards   = []string{"_s1", "_s2"}
)

// lifePipeline carries scenarios that need the same config.
type lifePipeline struct {
	name string
	// sample has the targets of TestLifecycleSample. only limits all runs to one target.
	sample, only string
	// before edits the first spec. If after is set, it edits the spec of an apply, which is the event.
	before, after func(spec *api.PipelineSpec, schema string)
	scenarios     []lifeScenario
}

// everyTarget leaves out MySQL, which shares its dialect with MariaDB, and MongoDB, which has only
// mirrors.
const everyTarget = "postgres mariadb clickhouse iceberg opensearch"

var lifePipelines = []lifePipeline{
	{name: "mirror", sample: everyTarget + " mongodb", scenarios: []lifeScenario{
		{name: "add-column", change: addColumn},
		{name: "rename-column", change: statements{"ALTER TABLE {t} RENAME COLUMN extra TO renamed"}},
		{name: "drop-column", change: statements{"ALTER TABLE {t} DROP COLUMN extra"}},
		{name: "retype-column", change: retype("n", "varchar(12)"), retyped: "n"},
		{name: "wider-key", change: retype("id", "bigint"), retyped: "id"},
		{name: "text-key", change: retype("id", "varchar(12)"), retyped: "id"},
		{name: "other-key", change: otherKey},
		{name: "rename-table", change: statements{"ALTER TABLE {t} RENAME TO {t}_now"}, renamed: "_now"},
		{name: "truncate", change: truncate},
		{name: "reload", act: (*lifeRun).reloadTable},
		{name: "swap", sources: []string{"", "_b"}, change: swapNames},
		{name: "replace-table", sources: []string{"", "_next"}, vacated: true, change: statements{
			"ALTER TABLE {t} RENAME TO {t}_former; ALTER TABLE {t}_next RENAME TO {t}",
			"RENAME TABLE {t} TO {t}_former, {t}_next TO {t}",
		}},
		{name: "recreate", change: recreate, past: []int{20}},
		{
			name: "designed", designed: true, change: statements{truncate[0] + "; " + addColumn[0]},
			prepare: statements{"ALTER TABLE {t} REPLICA IDENTITY FULL", ""},
		},
	}},
	{name: "blocked-retype", sample: "postgres", only: "postgres", scenarios: []lifeScenario{
		{name: "blocked-retype", change: retype("label", "text"), intervene: (*lifeRun).admitToView},
	}},
	{name: "history", before: shape("history"), scenarios: []lifeScenario{
		{name: "history-add-column", change: addColumn, past: []int{1, 4}},
		{name: "history-text-key", change: retype("id", "varchar(12)"), retyped: "id", past: []int{1, 4}},
		{name: "history-other-key", change: otherKey, past: []int{1, 4}},
		{name: "history-truncate", change: truncate, past: []int{1, 4, 20}},
		{name: "history-recreate", change: recreate, past: []int{1, 4, 20}},
	}},
	{name: "dropping", sample: "mariadb clickhouse", before: droppingHistory, scenarios: []lifeScenario{
		{name: "history-swap", sources: []string{"", "_b"}, change: swapNames, past: []int{1, 4}, pastIn: "_b"},
	}},
	{name: "soft-delete", before: shape("soft-delete"), scenarios: []lifeScenario{
		{name: "soft-delete-other-key", change: otherKey, past: []int{4}},
		{name: "soft-delete-truncate", change: truncate, past: []int{4, 20}},
	}},
	changeOfShape("history", "mirror", everyTarget, 1, 4),
	changeOfShape("history", "soft-delete", "", 1, 4),
	changeOfShape("soft-delete", "mirror", "", 4),
	changeOfShape("soft-delete", "history", "", 4),
	changeOfShape("mirror", "history", ""),
	changeOfShape("mirror", "soft-delete", ""),
	{name: "shards", sample: "mariadb iceberg", before: mergeShards, scenarios: []lifeScenario{
		{name: "shard-add-column", sources: shards, change: statements{"ALTER TABLE {t}_s1 ADD added int DEFAULT 7"}},
		{name: "shard-truncate", sources: shards, change: statements{strings.ReplaceAll(truncate[0], "{t}", "{t}_s1")}},
		{name: "shard-recreate", sources: shards, change: statements{strings.ReplaceAll(recreate[0], "{t}", "{t}_s1")}},
		{name: "shard-drop", sources: shards, change: statements{"DROP TABLE {t}_s2"}, past: []int{20}, pastOf: "_s2"},
	}},
	{name: "add-shard-column", after: mergeShards, scenarios: []lifeScenario{{name: "add-shard-column"}}},
	{name: "restored", sample: "postgres clickhouse", scenarios: []lifeScenario{
		{name: "restored", act: (*lifeRun).restoreSource, intervene: (*lifeRun).acceptRestore, past: []int{20}},
	}},
	{name: "remove-column", sample: "postgres opensearch", after: removeExtra, scenarios: []lifeScenario{
		{name: "remove-column", removed: "extra"},
	}},
	{
		name: "remove-filter", before: filterRows, scenarios: []lifeScenario{{name: "remove-filter"}},
		after: func(spec *api.PipelineSpec, _ string) { spec.Sources[0].Config = nil },
	},
}

func changeOfShape(from, to, sample string, past ...int) lifePipeline {
	name := from + "-to-" + to
	return lifePipeline{
		name: name, sample: sample, before: shape(from), after: shape(to),
		scenarios: []lifeScenario{{name: name, past: past}},
	}
}

func droppingHistory(spec *api.PipelineSpec, _ string) {
	for i := range spec.Targets {
		spec.Targets[i].Shape, spec.Targets[i].OnDrop = "history", "drop"
	}
}

func shape(name string) func(*api.PipelineSpec, string) {
	return func(spec *api.PipelineSpec, _ string) {
		for i := range spec.Targets {
			spec.Targets[i].Shape = name
		}
	}
}

func mergeShards(spec *api.PipelineSpec, _ string) {
	spec.ShardColumn = "shard"
	for _, suffix := range shards {
		spec.Routes = append(spec.Routes, api.PipelineRoute{From: "*" + suffix, To: "$1"})
	}
}

func removeExtra(spec *api.PipelineSpec, _ string) {
	spec.Steps = []api.PipelineStep{{Mapping: `row.without("extra")`}}
}

func filterRows(spec *api.PipelineSpec, schema string) {
	const key = "snapshot.select.statement.overrides"
	table := schema + ".remove_filter"
	spec.Sources[0].Config = map[string]string{key: table, key + "." + table: "SELECT * FROM " + table + " WHERE id < 10"}
}
