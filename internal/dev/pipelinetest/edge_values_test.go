package pipelinetest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// edgeType is a type of a source with values as SQL. Every target must hold the usual ones. A rare one
// may have to wait, so it gets a table of its own.
type edgeType struct {
	declared    string
	usual, rare []string
}

// edgeTypes returns the types of a source. Some values are drawn, to vary their digits.
func edgeTypes(isPostgres bool, random *rand.Rand) []edgeType {
	digits := func(n int) string {
		text := make([]byte, n)
		for i := range text {
			text[i] = '1' + byte(random.IntN(9))
		}
		return string(text)
	}
	number := func(whole, fraction int) string { return cmp.Or(digits(whole), "0") + "." + digits(fraction) }
	moment := func(firstYear, lastYear int) string {
		return fmt.Sprintf("'%04d-%02d-%02d 23:59:59.%s'", firstYear+random.IntN(lastYear-firstYear+1),
			1+random.IntN(12), 1+random.IntN(28), digits(6))
	}
	list := func(values ...string) []string { return values }
	texts, deep := list("''", "'NULL'", "' a '", "'É漢🎁'"), "'"+strings.Repeat("[", 120)+strings.Repeat("]", 120)+"'"
	shared := []edgeType{
		{"smallint", list("-32768", "32767"), nil},
		{"int", list("-2147483648", "2147483647"), nil},
		{"bigint", list("-9223372036854775808", "9223372036854775807", digits(18)), nil},
		{"decimal(38,18)", list(number(16, 18), "-"+number(0, 18), "0"), list(number(20, 18))},
		{"decimal(65,30)", list("0"), list(number(35, 30))},
		{"double precision", list("1.7976931348623157e308", "5e-324", "0.1", number(1, 16)), nil},
		{"varchar(9)", texts, nil},
		{"uuid", list("'00000000-0000-0000-0000-000000000000'", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"), nil},
		{"date", list("'1970-01-01'", "'2024-02-29'", "'1969-12-31'"), list("'0001-01-01'", "'9999-12-31'")},
	}
	if isPostgres {
		return append(shared, []edgeType{
			{"boolean", list("true", "false"), nil},
			{"numeric", list("0", number(9, 9)), list(number(0, 18), number(1, 45), digits(80), "'NaN'", "'-Infinity'")},
			{"numeric(9,2)", list("9999999.99"), list("'NaN'")},
			{"real", list("3.4e38", "0.1"), list("'NaN'")},
			{"float8", list("1"), list("'Infinity'")},
			{"text", texts, nil},
			{"bytea", list(`''`, `'\x00ff5c0a'`), nil},
			{"date", nil, list("'infinity'", "'0044-03-15 BC'", "'12000-01-01'")},
			{"time", list("'00:00:00'", "'23:59:59.999999'"), nil},
			{"timestamp", list(moment(1970, 2200)), list(moment(1, 1600), moment(2300, 9999), "'-infinity'")},
			{"timestamptz", list(moment(1970, 2200), "'1970-01-01 00:00:00'"), list("'infinity'")},
			{"jsonb", list(`'{"a": [1, "x"]}'`), list(`'{"n": `+number(1, 24)+`}'`, `'[-`+number(1, 40)+`]'`, deep)},
			{"integer[]", list("'{}'", "'{1,NULL}'"), list("'{{1,2},{3,4}}'")},
			{"inet", list("'10.0.0.1'", "'::1/64'"), nil},
			{"int4range", list("'[1,3)'", "'empty'"), nil},
		}...)
	}
	return append(shared, []edgeType{
		{"tinyint", list("-128", "127"), nil},
		{"bigint unsigned", list("0", "18446744073709551615"), nil},
		{"float", list("3.4e38", "0.125"), nil},
		{"text", texts, list(`'a\0b'`)},
		{"varbinary(9)", list("''", "x'00ff5c0a'"), nil},
		{"date", list("'0000-00-00'"), list("'1985-00-00'", "'2021-02-30'", "'0000-01-01'")},
		{"time(6)", list("'00:00:00'", "'23:59:59.999999'"), nil},
		{"datetime(6)", list(moment(1970, 2200), "'0000-00-00'"), list(moment(1, 1600), "'2024-05-00 01:02:03'")},
		{"timestamp(6) NULL", list(moment(1971, 2037), "'0000-00-00'"), nil},
		{"year", list("1901", "2155"), nil},
		{"enum('b','a')", list("'a'", "'b'"), nil},
		{"set('b','a')", list("''", "'a,b'"), nil},
		{"json", list(`'{"a": [1, "x"]}'`), list(`'{"a": "\\u0000"}'`)},
	}...)
}

// edgeRun copies the edge values of one source into one target.
type edgeRun struct {
	tableRun
	// rare has the type and the value of each table with a rare value.
	rare map[string][2]string
}

// TestEdgeValues has the subtests SOURCE/TARGET. -pipelinetest.seed draws other digits.
func TestEdgeValues(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			newSource := sourceServer(t, kind)
			for _, name := range append(slices.Clone(lifeTargets), "files") {
				t.Run(name, func(t *testing.T) {
					source := newSource(t)
					tg := newTarget(t, strings.Replace(name, "clickhouse", "chdb", 1), source)
					r := edgeRun{tableRun{startNode(t), source, tg}, map[string][2]string{}}
					r.fill()
					r.run()
				})
			}
		})
	}
}

func (r edgeRun) fill() {
	seed := cmp.Or(*onlySeed, 1)
	r.t.Logf("-pipelinetest.seed=%d", seed)
	types := edgeTypes(r.source.isPostgres(), rand.New(rand.NewPCG(seed, 0)))
	session := "SET sql_mode='STRICT_ALL_TABLES,ALLOW_INVALID_DATES';"
	if r.source.isPostgres() {
		session = ""
	}
	columns, rows := []string{"id int PRIMARY KEY"}, make([]string, 5)
	for i, typ := range types {
		for _, value := range typ.rare {
			name := fmt.Sprint("rare", len(r.rare))
			r.rare[name] = [2]string{typ.declared, value}
			r.write(fmt.Sprintf("%s CREATE TABLE %s (id int PRIMARY KEY, v %s); INSERT INTO %[2]s VALUES (1, %[4]s)",
				session, name, typ.declared, value))
		}
		if len(typ.usual) == 0 {
			continue
		}
		columns = append(columns, fmt.Sprintf("c%d %s", i, typ.declared))
		for id := range rows {
			value := typ.usual[id%len(typ.usual)]
			if id == len(rows)-1 {
				value = "NULL"
			}
			rows[id] += ", " + value
		}
	}
	r.write("CREATE TABLE usual (" + strings.Join(columns, ", ") + ")")
	for id, values := range rows {
		r.write(fmt.Sprintf("%s INSERT INTO usual VALUES (%d%s)", session, id, values))
	}
}

func (r edgeRun) run() {
	t := r.t
	planned := r.applyPolicy("wait")
	defer r.command("delete", "copy", "--clean", "--discard-waiting") // the slot would keep the database
	waiting, changed := r.awaitRows()
	t.Logf("these values wait: %s", r.describe(waiting))
	if len(changed) > 0 {
		t.Fatalf("the target has changed these values unasked: %s", r.describe(changed))
	}
	for _, name := range planned {
		if !slices.Contains(waiting, name) {
			t.Errorf("the plan warns of %s, which has arrived", r.describe([]string{name}))
		}
	}
	if r.tg.sql != nil && len(planned) < len(waiting) {
		t.Errorf("the plan has warned only of %s", r.describe(planned))
	}

	// The rows go on by themselves, and the comparison counts just those that the target has changed.
	waited := waiting
	r.applyPolicy("replace")
	testkit.Eventually(t, *waitLimit, "the rows that the plan has warned of", func() error {
		if waiting, _ = r.awaitRows(); slices.ContainsFunc(planned, isAmong(waiting)) {
			return errors.New(r.describe(waiting) + " still wait")
		}
		return nil
	})
	waiting, changed = r.awaitRows()
	for _, name := range waited { // a number's text in MongoDB reads like the number, but does not compute
		if r.tg.kind == "mongodb" && !slices.Contains(waiting, name) && !slices.Contains(changed, name) {
			changed = append(changed, name)
		}
	}
	t.Logf("these values are replaced: %s; these still wait: %s", r.describe(changed), r.describe(waiting))
	if r.tg.kind == "files" { // nothing compares a log
		return
	}
	r.requireProofs(waiting, changed, func(p api.TableProof) bool {
		return p.Result == api.ProofEqual && p.ReplacedRows == 1
	})

	// Without the user's choice, the same rows are differences. No repair suspends their tables.
	r.applyPolicy("wait")
	r.requireProofs(waiting, changed, func(p api.TableProof) bool { return p.Result == api.ProofDifferent })
	if len(changed) > 0 {
		r.await("the advice for the replaced values", func() bool {
			return slices.ContainsFunc(r.parsedStatus().Problems, func(p api.PipelineProblem) bool {
				return p.Code == string(connectors.CodeValueMisfit) && slices.Contains(changed, unqualified(p.Table))
			})
		})
	}
	if now, _ := r.awaitRows(); !slices.Equal(now, waiting) {
		t.Errorf("after the comparison, these values wait: %s", r.describe(now))
	}
}

func isAmong(names []string) func(string) bool {
	return func(name string) bool { return slices.Contains(names, name) }
}

func unqualified(table string) string { return table[strings.LastIndexByte(table, '.')+1:] }

func (r edgeRun) describe(tables []string) string {
	var values []string
	for _, name := range tables {
		values = append(values, fmt.Sprintf("%s %s %.50s", name, r.rare[name][0], r.rare[name][1]))
	}
	return "[" + strings.Join(values, ", ") + "]"
}

// applyPolicy sets on_misfit, and returns the tables that the plan warns of. Only the first call may load.
func (r edgeRun) applyPolicy(policy string) (warned []string) {
	text := fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: %q, on_misfit: %s}]}",
		r.source.url(), r.tg.url, policy)
	cmd := r.pipeline("plan", "-f", "-", "--json")
	cmd.Stdin = strings.NewReader(text)
	var plan api.PipelinePlan
	check(r.t, json.Unmarshal(output(r.t, cmd), &plan))
	checkWording(r.t, plan)
	for _, p := range plan.Problems {
		if p.Code == string(connectors.CodeValueMisfit) {
			warned = append(warned, unqualified(p.Table))
		}
	}
	for _, table := range plan.Tables {
		if plan.Action != api.PlanCreate && table.Copies[0].Load {
			r.t.Errorf("on_misfit: %s loads table %s again", policy, table.Table)
		}
	}
	r.apply(text)
	return warned
}

// awaitRows waits until each table has its rows or is suspended with a cause. It returns the suspended
// tables, and those whose value the target's own reader does not return.
func (r edgeRun) awaitRows() (waiting, changed []string) {
	tables, names := r.source.tables(r.t), append(slices.Sorted(maps.Keys(r.rare)), "usual")
	originals := readSQL(r.t, r.source, names)
	var copies map[string]content
	testkit.Eventually(r.t, *waitLimit, "the rows", func() error {
		waiting = nil
		for _, table := range r.parsedStatus().Tables {
			if table.State == api.TableSuspended && table.Cause != "" {
				waiting = append(waiting, unqualified(table.Table))
			}
			if table.State == api.TableSuspended && unqualified(table.Table) == "usual" {
				r.t.Fatalf("the usual values wait: %s", table.Cause)
			}
		}
		copies = r.tg.read(names)
		for _, name := range names {
			if !slices.Contains(waiting, name) && len(copies[name].rows) != len(originals[name].rows) {
				return fmt.Errorf("table %s has %d rows", name, len(copies[name].rows))
			}
		}
		return nil
	})
	for _, tbl := range tables {
		copied := copies[tbl.name]
		if len(copied.rows) == 0 {
			continue
		}
		err := compare(tbl, originals[tbl.name], copied, mappings{zeroDates: r.tg.mappings.zeroDates})
		// A target without the type keeps the source's text, which the source's driver spells in its own way.
		// DuckDB puts the era in parentheses.
		isVerbatim := strings.Replace(textOf(copied.rows[0]["v"]), "(BC)", "BC", 1) == strings.Trim(r.rare[tbl.name][1], "'")
		if tbl.name == "usual" {
			check(r.t, err)
		} else if err != nil && !isVerbatim {
			changed = append(changed, tbl.name)
		}
	}
	slices.Sort(waiting)
	return waiting, changed
}

// requireProofs compares the pipeline. The tables with changed values must meet a condition, and all
// others that do not wait must be equal.
func (r edgeRun) requireProofs(waiting, changed []string, isRight func(api.TableProof) bool) {
	out, _ := r.pipeline("verify", "copy", "--json").Output() // differences give an exit code
	var result api.Check
	check(r.t, json.Unmarshal(out, &result))
	if len(result.Tables) != len(r.rare)+1 {
		r.t.Fatalf("the comparison gives %s", out)
	}
	for _, p := range result.Tables {
		name := unqualified(p.Table)
		isEqual := p.Result == api.ProofEqual && p.ReplacedRows == 0
		if slices.Contains(changed, name) && !isRight(p) || !isEqual && !isAmong(slices.Concat(changed, waiting))(name) {
			r.t.Errorf("%s is %s, with %d replaced rows: %s %q", r.describe([]string{name}), p.Result, p.ReplacedRows,
				p.Reason, p.Keys)
		}
	}
}
