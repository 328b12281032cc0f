package transform

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// The keys of joins and sums.
const (
	JoinTable      = "join.table"
	JoinPrefix     = "join."
	AggregateTable = "aggregate.table"
	AggregateBy    = "aggregate.by"
	AggregateSum   = "aggregate.sum"
	AggregateInto  = "aggregate.into"
)

func joinKeys() []configdef.Key {
	keys := []configdef.Key{
		{
			Name: JoinTable, Type: configdef.String, Example: "orders",
			Doc: "Table whose rows a join extends, instead of a function: its topic, or the part after any dot.",
		},
		{
			Name: JoinPrefix, Type: configdef.String, Prefix: true,
			Doc: "The parts of a join. join.NAME.table is the part's table. join.NAME.on lists pairs of equal columns, " +
				"as ROOT_COLUMN=PART_COLUMN. join.NAME.as is columns (default), object or list. join.NAME.columns " +
				"selects the part's columns. join.NAME.missing is null (default) or drop, for a row without a match.",
		},
		{
			Name: AggregateTable, Type: configdef.String, Example: "orders",
			Doc: "Table whose rows are counted and summed, instead of a function: its topic, or the part after any dot.",
		},
		{Name: AggregateBy, Type: configdef.List, Example: "customer_id", Doc: "Columns that form the groups."},
		{Name: AggregateSum, Type: configdef.List, Example: "amount", Doc: "Columns to sum for each group."},
		{Name: AggregateInto, Type: configdef.String, Default: "totals", Doc: "Name of the table with the results."},
	}
	for i := range keys {
		keys[i].Group, keys[i].Importance = "Joins and sums", configdef.Low
	}
	return keys
}

// JoinPart has the keys join.NAME.* of one NAME.
type JoinPart struct {
	Name, Table, As, Missing string
	// RootOn and On are the pairs of equal columns.
	RootOn, On, Columns []string
}

// JoinParts returns the parts of a join, sorted by name.
func JoinParts(v configdef.Values) (parts []JoinPart, problems []configdef.Problem) {
	given, names := v.Prefixed(JoinPrefix), map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		name, setting, _ := strings.Cut(key, ".")
		if name != "" && slices.Contains([]string{"table", "on", "as", "columns", "missing"}, setting) {
			names[name] = true
		} else if JoinPrefix+key != JoinTable {
			problems = append(problems, invalid(JoinPrefix+key, given[key],
				"a part has only the keys join.NAME.table, on, as, columns and missing"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		get := func(setting string) string { return strings.TrimSpace(given[name+"."+setting]) }
		require := func(ok bool, setting, reason string) {
			if !ok {
				problems = append(problems, invalid(JoinPrefix+name+"."+setting, get(setting), reason))
			}
		}
		p := JoinPart{
			Name: name, Table: get("table"), As: cmp.Or(get("as"), "columns"), Missing: cmp.Or(get("missing"), "null"),
		}
		for column := range strings.SplitSeq(get("columns"), ",") {
			if column = strings.TrimSpace(column); column != "" {
				p.Columns = append(p.Columns, column)
			}
		}
		for pair := range strings.SplitSeq(get("on"), ",") {
			root, own, _ := strings.Cut(pair, "=")
			p.RootOn, p.On = append(p.RootOn, strings.TrimSpace(root)), append(p.On, strings.TrimSpace(own))
		}
		require(p.Table != "", "table", "name the part's table")
		require(!slices.Contains(slices.Concat(p.RootOn, p.On), ""), "on", "use ROOT_COLUMN=PART_COLUMN")
		require(slices.Contains([]string{"columns", "object", "list"}, p.As), "as", "use columns, object or list")
		require(p.Missing == "null" || p.Missing == "drop", "missing", "use null or drop")
		require(p.As != "columns" || len(p.Columns) > 0, "columns", "name the columns to add")
		parts = append(parts, p)
	}
	return parts, problems
}

func checkJoin(v configdef.Values) []configdef.Problem {
	parts, problems := JoinParts(v)
	if table := v.String(JoinTable); (table == "") != (len(parts) == 0) {
		problems = append(problems, invalid(JoinTable, table, "a join needs both join.table and join.NAME.table"))
	}
	table, into := v.String(AggregateTable), v.String(AggregateInto)
	if (table == "") != (len(v.List(AggregateBy)) == 0) {
		cause := configdef.Errorf("a sum needs both %s and %s", configdef.Ref(AggregateTable), configdef.Ref(AggregateBy))
		problems = append(problems, configdef.InvalidBecause(AggregateTable, table, cause))
	}
	if table != "" && (into == "" || strings.HasSuffix("."+table, "."+into)) {
		problems = append(problems, invalid(AggregateInto, into, "the results need a table of their own"))
	}
	stateful := v.Bool(State) || table != "" || len(parts) > 0
	if tasks := strings.TrimSpace(v.Given()["tasks.max"]); stateful && tasks != "" && tasks != "1" {
		problems = append(problems, invalid("tasks.max", tasks, "a connector with state runs as one task"))
	}
	return problems
}
