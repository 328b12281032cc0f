package pipelinetest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// connectorWords matches the keys and phrases of connectors that a pipeline's file has other words for.
// It does not use the product's vocabulary, so that it finds the gaps in it.
var connectorWords = regexp.MustCompile(`for configuration |required configuration|configuration key|` +
	`\b[Tt]h(e|is) connector\b|millrace connector |` +
	`step \\?"(function|select)|[ ("](transforms\.\w+\.|(table|collection)\.(in|ex)clude\.list|\w+\.name\.format|` +
	`table\.(routes|shape|(events|replace|merge)\.enabled)|drop\.enabled|shard\.column|topic\.prefix|stream\.topic|` +
	`database\.(hostname|port|dbname|user)|connection\.(url|uri|user)|function\.name|aggregate\.\w)`)

// checkWording fails a test if any text of a plan or status has the words of connectors.
func checkWording(t *testing.T, answer any) {
	t.Helper()
	text, err := json.Marshal(answer)
	check(t, err)
	if at := connectorWords.FindIndex(text); at != nil {
		t.Errorf("a pipeline's user reads %q in: %.400s", text[at[0]:at[1]], text[max(at[0]-200, 0):])
	}
}

// The console asks for the tables before the user can leave any out.
func TestSurveyListsTablesBesideAnUnreadableOne(t *testing.T) {
	t.Parallel()
	source, n := postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, source.db, "CREATE TABLE mine (id int PRIMARY KEY)")
	admin := open(t, "pgx", testkit.PostgreSQL(t).WithDatabase(source.name))
	execute(t, admin, "CREATE TABLE secret (id int PRIMARY KEY)")
	survey := func() (plan api.PipelinePlan) {
		request := api.SurveyRequest{Name: "p", Source: api.PipelineSource{URL: source.url()}}
		check(t, api.NewClient(n.REST).Do(t.Context(), http.MethodPost, api.Prefix+"/pipeline-surveys", request, &plan))
		return plan
	}
	if plan := survey(); len(plan.Tables) != 2 || !strings.Contains(fmt.Sprint(plan.Problems), "may not read") {
		t.Errorf("want both tables and the missing grant, got %+v", plan)
	}
	execute(t, admin, "ALTER ROLE "+source.user+" NOREPLICATION")
	if plan := survey(); len(plan.Tables) > 0 || len(plan.Problems) == 0 {
		t.Errorf("no choice of tables helps a user without REPLICATION, got %+v", plan)
	}
}

func TestPlanNamesKeysAndLines(t *testing.T) {
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY, v text)")
	for lines, want := range map[string]string{
		"- {name: billing, function: bil}":               "line 5: Invalid value bil for targets[1].function: no function",
		"  config:\n    batch.size: many":                "line 6: Invalid value many for targets[0].config.batch.size",
		"  config: {table.shap: history}":                "table.shap. Did you mean targets[0].shape?",
		"steps:\n- mapping: row\n- function: msk":        "line 7: Invalid value msk for steps[1].function",
		"steps:\n- mapping: row\n  tables: [u]":          `line 7: No copied table matches "u"`,
		"steps:\n- mapping: row\n- mapping: row.w == ''": "line 7: ",
	} {
		plan := n.pipeline("plan", "-f", "-")
		plan.Stdin = strings.NewReader(
			fmt.Sprintf("pipeline: p\nsources: [{url: %q}]\ntargets:\n- url: %q\n%s\n", source.url(), tg.url, lines))
		out, err := plan.CombinedOutput()
		checkWording(t, string(out))
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s\nwant an error with %q:\n%s", lines, want, out)
		}
	}
}

// The key must travel as data from the sink on a worker to the leader.
func TestStatusWordsKeyOfSink(t *testing.T) {
	t.Parallel()
	source, n := postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY)")
	service := httptest.NewServer(http.RedirectHandler("/moved", http.StatusMovedPermanently))
	t.Cleanup(service.Close)
	n.apply(fmt.Sprintf("pipeline: p\nsources: [{url: %q}]\ntargets: [{url: %q}]\n", source.url(), service.URL))
	n.wait("p")
	execute(t, source.db, "INSERT INTO t VALUES (1)")
	const advice = "set the URL to that URL"
	n.awaitStatus("p", advice)
	var status api.PipelineStatus
	check(t, api.NewClient(n.REST).Do(t.Context(), http.MethodGet, api.Prefix+"/pipelines/p/status", nil, &status))
	if len(status.Tables) != 1 || !strings.Contains(status.Tables[0].Cause, advice) {
		t.Errorf("want a table whose cause has %q, got %+v", advice, status.Tables)
	}
}
