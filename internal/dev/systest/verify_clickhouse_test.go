package systest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestVerifyClickHouse compares each type of MySQL and PostgreSQL with what the clickhouse sink has
// made of it. Then the copy gets a changed, a missing and an extra row, which --repair mends.
func TestVerifyClickHouse(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	for _, kind := range []string{"mysql", "postgres"} {
		src, house := sideOf(t, kind, kind), testkit.ClickHouseServer(t).Database(t)
		columns, names, first, second, nulls := "id int PRIMARY KEY", []string{}, "1", "2", "3"
		for i, th := range src.things {
			if th[0] == "date" || th[0] == "datetime" { // the edge is outside the range of current servers
				th[2] = "'1999-12-31'"
			}
			columns, names = columns+fmt.Sprintf(",c%d %s", i, th[0]), append(names, fmt.Sprint("c", i))
			first, second, nulls = first+","+th[1], second+","+th[2], nulls+",NULL"
		}
		src.exec(ctx, t, "CREATE TABLE things ("+columns+")",
			"INSERT INTO things VALUES ("+first+"),("+second+"),("+nulls+")")
		create(ctx, t, c, kind, src.source)
		host, port, _ := strings.Cut(house.Addr, ":")
		create(ctx, t, c, kind+"-copy", map[string]string{
			"connector.class": "clickhouse", "topics.regex": kind + `\..*\.things`, "hostname": host, "port": port,
			"ssl": "false", "database": house.Name, "username": house.User, "password": house.Password,
		})
		holds := func(q, want string) {
			t.Helper()
			testkit.Eventually(t, time.Minute, q, func() error {
				if got := house.Query(t, q); !slices.Equal(got, []string{want}) {
					s, _ := c.Status(ctx, kind+"-copy")
					return fmt.Errorf("%q, want %s; %+v", got, want, s)
				}
				return nil
			})
		}
		holds("SELECT count() FROM system.tables WHERE database=currentDatabase() AND name='things'", "1")
		holds("SELECT count() FROM things FINAL", "3")
		url := fmt.Sprintf("clickhouse://%s:%s@%s/%s?ssl=false", house.User, house.Password, house.Addr, house.Name)
		equal := func(args ...string) {
			t.Helper()
			if r := verified(ctx, t, c.URL, args...); r.Left() > 0 || r.Rows != 3 || len(r.NotCompared) > 0 {
				b, _ := json.Marshal(r)
				t.Errorf("%s: %s", kind, b)
			}
		}
		equal("--source", src.url, "--sink", url, "--settle", "1ms", "things")

		// With the same version, the later insert replaces the row.
		forge := "INSERT INTO things SELECT toInt32(%d)," + strings.Join(names, ",") +
			",(SELECT max(_version) FROM things WHERE id=%d),%d FROM things FINAL WHERE id=2"
		house.Query(t, fmt.Sprintf(forge, 1, 1, 0))
		house.Query(t, fmt.Sprintf(forge, 3, 3, 1))
		house.Query(t, fmt.Sprintf(forge, 9, 1, 0))
		r := verified(ctx, t, c.URL, "--source", kind, "--sink", kind+"-copy")
		var got []string
		for _, d := range r.Differences {
			got = append(got, d.Kind+" "+d.Name())
			for _, p := range d.Columns {
				got = append(got, p.Column)
			}
		}
		want := slices.Concat([]string{"changed id=1"}, names, []string{"missing id=3", "extra id=9"})
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", kind, got, want)
		}
		if t.Failed() {
			continue // a repair would wait for minutes
		}
		equal("--source", kind, "--sink", kind+"-copy", "--repair")
		holds("SELECT groupArray(id) FROM (SELECT id FROM things FINAL WHERE NOT _deleted ORDER BY id)", "[1,2,3]")
	}
}
