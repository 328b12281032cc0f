package pipelinetest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/releases"
)

// Release 0.6 has filtered times as text, made doubles of picked money, and joined and grouped texts by
// their bytes. The upgrade corrects these copies without a person, and reloads no other table.
func TestStepsOfRelease6GetRightResults(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	u := newControlUpgrade(t, t.TempDir())
	for _, table := range []string{"filtered", "picked", "masked", "orders"} {
		u.write(`CREATE TABLE {t} (id int PRIMARY KEY, price decimal(10,2), placed datetime, land char(2));
			INSERT INTO {t} SELECT seq, 0.10, '2024-08-01' + INTERVAL seq * 20 MINUTE, IF(seq % 2, 'DE', 'de') FROM seq_0_to_59`,
			table)
	}
	u.write("CREATE TABLE {t} (code char(2) PRIMARY KEY, name text); INSERT INTO {t} VALUES ('DE', 'Germany')", "lands")
	u.launch(releases.Program(t, "0.6"))
	spec := u.spec("p")
	spec.Tables, spec.Steps = nil, []api.PipelineStep{
		{Tables: []string{"filtered"}, Mapping: `row.placed >= "2024-08-01 12:00:00"`},
		{Tables: []string{"picked"}, Mapping: `{"id": row.id, "price": row.price, "placed": row.placed}`},
		{Tables: []string{"masked"}, Mapping: `row.change("land", "**").change("price", 0)`},
		{Sum: &api.PipelineSum{Table: "orders", By: []string{"land"}, Into: "totals"}},
		{Join: &api.PipelineJoin{Table: "orders", With: map[string]api.JoinPart{
			"in": {Table: "lands", On: "land=code", Columns: []string{"name"}},
		}}},
	}
	check(t, u.applySpec(spec))
	u.wait("p")
	const results = `SELECT concat_ws(' ', (SELECT count(*) FROM copies.filtered),
		(SELECT count(in_name) FROM copies.orders),
		(SELECT count(*) FROM copies.totals), (SELECT group_concat(data_type ORDER BY column_name)
		FROM information_schema.columns WHERE table_schema='copies' AND table_name='picked' AND column_name LIKE 'p%'))`
	u.requireRows(results, "60 30 2 longtext,double")
	u.Kill()
	u.launch(bin)
	testkit.Eventually(t, 2**waitLimit, "the source's answers", func() error {
		found, err := u.copies.query(results)
		if err != nil {
			return err
		}
		if got := found.texts(found.columns...); !slices.Equal(got, []string{"24 60 1 datetime,decimal"}) {
			return fmt.Errorf("%q in %+v", got, u.status("p"))
		}
		return nil
	})
	u.wait("p")
	u.command("pipeline", "verify", "p")
	var reloaded []string
	for connector := range strings.FieldsSeq(u.command("connector", "list")) {
		if strings.HasPrefix(connector, "p.source.") && strings.Count(connector, ".") == 2 { // not one of its steps
			reloaded = reloadedTables(t, u, connector)
		}
	}
	// The join and the sum correct themselves if a message of orders comes before the comparison.
	reloaded = slices.DeleteFunc(reloaded, func(table string) bool { return table == "shop.orders" })
	requireTexts(t, "the reloaded tables", reloaded, "shop.filtered", "shop.picked")
}

// reloadedTables returns the tables with a reload in a source's topic, after their first load.
func reloadedTables(t *testing.T, u controlUpgrade, source string) (tables []string) {
	t.Helper()
	info, err := u.client().Get(t.Context(), source)
	check(t, err)
	loads := map[string]int{}
	text := u.command("topic", "tail", info.Config["stream.topic"], "--from-beginning", "--follow=false")
	for _, m := range regexp.MustCompile(`reload-begun (shop\.\w+)`).FindAllStringSubmatch(text, -1) {
		if loads[m[1]]++; loads[m[1]] == 2 {
			tables = append(tables, m[1])
		}
	}
	slices.Sort(tables)
	return tables
}
