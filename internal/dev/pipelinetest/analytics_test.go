package pipelinetest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// question is a query for one column of the table line. The targets get PostgreSQL's text unless
// they have their own. search is a query string for the ids, or empty if it cannot be asked.
type question struct{ postgres, clickHouse, duckDB, search string }

func idsWhere(condition string) string {
	return "SELECT id FROM line WHERE " + condition + " ORDER BY id"
}

var questions = []question{
	{
		postgres:   "SELECT attname FROM pg_attribute WHERE attrelid = 'line'::regclass AND attnum > 0 ORDER BY attnum",
		clickHouse: "SELECT name FROM system.columns WHERE database=currentDatabase() AND table='line__current'",
		duckDB:     "SELECT column_name FROM (DESCRIBE line)",
	},
	{postgres: "SELECT count(*) FROM line"},
	{postgres: "SELECT sum(price) FROM line"},
	{postgres: "SELECT sum(price * qty) FROM line"},
	{postgres: "SELECT sum(rate * rate) FROM line"},
	{postgres: "SELECT sum(share) FROM line"},
	{postgres: "SELECT id FROM line ORDER BY price DESC, id"},
	{postgres: idsWhere("mode = 'MAIL'"), search: "mode.keyword:MAIL"},
	{postgres: idsWhere("lower(mode) = 'mail'"), search: "mode:mail"},
	{postgres: idsWhere("price > 20"), search: "price:>20"},
	{postgres: idsWhere("until > '2300-01-01'"), search: "until:>2300-01-01"},
	{postgres: idsWhere("day > '2025-01-01'"), search: "day:>2025-01-01"},
	{
		idsWhere("'local sport' = ANY(tags)"), idsWhere("has(tags, 'local sport')"),
		idsWhere("list_contains(tags, 'local sport')"), `tags.keyword:"local sport"`,
	},
	{idsWhere("2 = ANY(sizes)"), idsWhere("has(sizes, 2)"), idsWhere("list_contains(sizes, 2)"), "sizes:2"},
	{idsWhere("7 = ANY(later)"), idsWhere("has(later, 7)"), idsWhere("list_contains(later, 7)"), "later:7"},
	{postgres: idsWhere("ratio > 0 AND ratio < 1"), search: "ratio:{0 TO 1}"},
	{postgres: "SELECT sum(sizes[1] * parts[1]) FROM line"},
	{
		idsWhere("(doc->>'weight')::float > 1.2"), idsWhere("JSONExtractFloat(ifNull(doc, ''), 'weight') > 1.2"),
		"", "doc.weight:>1.2",
	},
	{
		idsWhere("doc::text LIKE '%shoe%'"), idsWhere("doc LIKE '%shoe%'"), "", "shoe",
	},
}

const (
	linesBefore = `CREATE TABLE line (id int PRIMARY KEY, price numeric, qty numeric, rate numeric(%s), share numeric,
	until timestamp, day date, tags text[] DEFAULT '{}', sizes int[] DEFAULT '{}', parts numeric[],
	flags bool[] DEFAULT '{}', times timestamptz[] DEFAULT '{}', ratios float8[],
	doc jsonb, memo text, ratio float8, mode char(6) DEFAULT 'MAIL');
INSERT INTO line VALUES
	(1, 19.99, 3, 100000.5, 1/3.0, '2024-05-01', '2024-05-01', '{news,"local sport",NULL,"a,\"b"}', '{1,2}', '{1.50}',
		'{t,f}', '{"2024-05-01 10:00:00.5+00"}', '{0.1,1e30}', '{"name": "red shoe", "weight": 1}', 'a'),
	(2, 100, 10, 2, 0.000000000123456789, '9999-12-31 23:59:59', '9999-12-31', '{}', '{}', '{2,0.00000000012}',
		'{}', '{}', '{}',
		'{"name": "hat", "weight": 1.5}', 'b'),
	(3, 9, 1, 3, -1e-20, NULL, NULL, '{"local sport"}', '{2}', '{}', '{}', '{}', '{}', '["shoe"]', 'c'),
	(4, 500, 2, 4, 1, NULL, NULL, '{"local sport"}', '{2}', '{4}', '{}', '{}', '{}', '{"name": "shoe"}', 'd');
UPDATE line SET tags = tags || ARRAY(SELECT md5(n::text) FROM generate_series(1, 300) n) WHERE id = 3`
	linesAfter = `UPDATE line SET price = 25.5 WHERE id = 3; DELETE FROM line WHERE id = 4;
ALTER TABLE line ADD later int[] DEFAULT '{7}'; ALTER TABLE line RENAME memo TO note;
INSERT INTO line (id, price, qty, later, parts, ratios, doc)
	VALUES (5, 0.01, 7, '{8}', '{1,NULL}', '{NaN}', '{"name": {"en": "blue shoe"}}');
UPDATE line SET ratio = ('{0.5,NaN,-Infinity}'::float8[])[id]`
)

// Plain queries on a copy for analytics give the source's answers. The pipeline either has that
// purpose from its start, or gets it on the plan's advice.
func TestAnalytics(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"chdb", "iceberg", "files", "opensearch"} {
		for _, start := range []string{"create", "change"} {
			t.Run(kind+"/"+start, func(t *testing.T) {
				t.Parallel()
				testAnalytics(t, kind, start == "change")
			})
		}
	}
}

func testAnalytics(t *testing.T, kind string, changes bool) {
	source := postgresDatabase(t, "REPLICATION")
	execute(t, source.db, fmt.Sprintf(linesBefore, cmp.Or(map[string]string{"chdb": "38,18"}[kind], "18,4")))
	if kind == "iceberg" || kind == "files" { // their decimals have 38 digits
		execute(t, source.db, "ALTER TABLE line ALTER qty TYPE numeric(65,30)")
	}
	tg, n := newTarget(t, kind, source), startNode(t)
	create, file := []string{"create", "shop", "--from", source.url(), "--to", tg.url}, analyticsFile(t, source, tg, "")
	if changes {
		column := cmp.Or(map[string]string{"opensearch": "doc"}[kind], "price")
		n.prints("in public.line."+column, create...)
		n.awaitShop()
		n.applyFile(file)
	} else {
		n.prints(cmp.Or(map[string]string{"chdb": "SELECT * FROM `line`"}[kind], "created"),
			append(create, "--for", "analytics")...)
	}
	n.awaitShop()
	execute(t, source.db, linesAfter)
	if kind != "chdb" { // such a row would wait there
		execute(t, source.db, "UPDATE line SET sizes = NULL, flags = NULL WHERE id = 2")
	}
	n.awaitShop()

	requireAnswers(t, source, askTarget(n, tg, file))
	if kind != "files" { // a log is not compared
		n.requireAllCompared()
	}
	if kind == "opensearch" {
		n.awaitStatus("shop", "conflicting JSON members")
		return
	}

	execute(t, source.db, "UPDATE line SET share = 'NaN', parts = NULL, day = 'infinity' WHERE id = 1")
	n.awaitStatus("shop", "on_misfit: replace")
	n.applyFile(analyticsFile(t, source, tg, "on_misfit: replace"))
	n.awaitShop()
	n.awaitStatus("shop", "excess digits")
	if kind != "files" {
		n.prints("replaced values", "verify", "shop")
	}
}

// analyticsFile writes the file of the pipeline shop. fields are further settings of its target.
func analyticsFile(t *testing.T, source *database, tg target, fields string) string {
	file := filepath.Join(t.TempDir(), "shop.yaml")
	check(t, os.WriteFile(file, fmt.Appendf(nil, "pipeline: shop\nsources: [{url: %q}]\n"+
		"targets: [{url: %q, for: analytics, %s}]", source.url(), tg.url, fields), 0o600))
	return file
}

func (n node) applyFile(file string) {
	output(n.t, exec.CommandContext(n.t.Context(), bin, "apply", "--url", n.REST, "-f", file))
}

func (n node) awaitShop() { output(n.t, n.pipeline("wait", "shop", "--timeout", waitLimit.String())) }

func (n node) planOf(file string) (plan api.PipelinePlan) {
	check(n.t, json.Unmarshal(output(n.t, n.pipeline("plan", "-f", file, "--json")), &plan))
	checkWording(n.t, plan)
	return plan
}

// requireAllCompared checks that the comparison finds all columns of all tables equal.
func (n node) requireAllCompared() {
	n.t.Helper()
	var proof api.Check
	out, err := n.pipeline("verify", "shop", "--json").Output()
	failed := err != nil || json.Unmarshal(out, &proof) != nil || len(proof.Tables) == 0
	for _, table := range proof.Tables {
		failed = failed || table.Result != api.ProofEqual || len(table.Excluded) > 0
	}
	if failed {
		n.t.Errorf("pipeline verify: %v\n%s", err, out)
	}
}

func requireAnswers(t *testing.T, source *database, answers map[question][]string) {
	t.Helper()
	for q, got := range answers {
		found, err := source.query(q.postgres)
		check(t, err)
		if want := firstColumn(found); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", q.postgres, got, want)
		}
	}
}

func firstColumn(c content) (values []string) {
	for _, r := range c.rows {
		values = append(values, withoutZeros(textOf(r[c.columns[0]])))
	}
	return values
}

func withoutZeros(number string) string {
	if !strings.Contains(number, ".") {
		return number
	}
	return strings.TrimSuffix(strings.TrimRight(number, "0"), ".")
}

// askTarget returns the answers of a target's own engine.
func askTarget(n node, tg target, file string) map[question][]string {
	t, answers := n.t, map[question][]string{}
	switch a := tg.analyst.(type) {
	case clickHouseAnalyst:
		for _, q := range questions {
			answers[q] = a.server.Query(t, cmp.Or(q.clickHouse, q.postgres))
		}
	case searchAnalyst:
		a.server.Call(t, http.MethodPost, "/"+a.prefix+"line/_refresh", "", &struct{}{})
		for _, q := range slices.DeleteFunc(slices.Clone(questions), func(q question) bool { return q.search == "" }) {
			var found struct {
				Hits struct {
					Hits []struct {
						ID string `json:"_id"`
					}
				}
			}
			body := fmt.Sprintf(`{"query": {"query_string": {"query": %q}}, "sort": "id"}`, q.search)
			a.server.Call(t, http.MethodPost, "/"+a.prefix+"line/_search", body, &found)
			answers[q] = nil
			for _, hit := range found.Hits.Hits {
				answers[q] = append(answers[q], hit.ID)
			}
		}
	default:
		return askDuckDB(t, n.planOf(file), questions)
	}
	return answers
}

// askDuckDB asks about the rows that the plan's first query for the table line returns.
func askDuckDB(t *testing.T, plan api.PipelinePlan, questions []question) map[question][]string {
	args, answers := []string{"testdata/ask_lake.py", plan.Tables[0].Copies[0].Query}, map[question][]string{}
	for _, q := range questions {
		args = append(args, cmp.Or(q.duckDB, q.postgres))
	}
	found, err := parseJSON[[][]string](output(t, exec.Command(testkit.PythonWith(t, "duckdb"), args...)))
	check(t, err)
	for i, q := range questions {
		answers[q] = nil
		for _, value := range found[i] {
			answers[q] = append(answers[q], withoutZeros(value))
		}
	}
	return answers
}
