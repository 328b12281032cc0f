package clickhousesink

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A copy has a flaw from a user's lossy change of a column until the next reload.
func TestUserChangesColumn(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int", "v decimal(12,2)")
	write := func() {
		b.offset++
		must(t, put(t, b.task, 0, b.offset, event(src, record.OpRead, record.Int(1), text("1.25"))))
	}
	load := func(id string) {
		b.follow(connectors.TableReloadBegun, id, src)
		write()
		b.follow(connectors.TableReloadEnded, id, src)
		b.expect("SELECT v FROM t FINAL", "1.25")
	}
	confirm := func() { must(t, b.ConfirmTarget(t.Context(), true)) }
	b.startStream()
	load("first")
	const narrow = "MODIFY COLUMN v Nullable(Decimal(10, 0))"
	for _, c := range []struct {
		name, change string
		then         func()
	}{
		{"check", narrow, confirm},
		{"restart", narrow, b.startStream},
		{"row", narrow, func() { clear(b.current.catalog.targets); write() }},
		{"end of a reload", narrow, func() { b.follow(connectors.TableReloadEnded, "other", src) }},
		{"drop", "DROP COLUMN v", confirm},
	} {
		t.Log(c.name)
		b.sql("ALTER TABLE t " + c.change)
		c.then()
		b.expectFindings(connectors.CodeCopyDiffers)
		load(c.name)
		b.expectFindings()
	}
	b.sql("ALTER TABLE t MODIFY COLUMN v Nullable(Decimal(20, 4))")
	confirm()
	if found := b.follow(connectors.TableDescribed, "", shop("t", "id int", "v decimal(5,2)")); found != nil {
		t.Errorf("after a change of the source: %+v", found)
	}
	confirm()
	b.expectFindings()
}

func TestHolds(t *testing.T) {
	for _, c := range [][2]string{
		{"Int32", "Int64"},
		{"UInt32", "Int64"},
		{"Int32", "Nullable(Int32)"},
		{"Int64", "Decimal(38, 18)"},
		{"Float32", "Float64"},
		{"Float64", "String"},
		{"Decimal(12, 2)", "Decimal(13, 3)"},
		{"Date", "Date32"},
		{"Date32", "DateTime64(6, 'UTC')"},
		{"DateTime64(3, 'UTC')", "DateTime64(6, 'UTC')"},
		{"Array(Int8)", "Array(Int16)"},
		{"Tuple(Int8, Int8)", "Tuple(Int8, Int16)"},
		{"Enum8('a' = 1)", "Enum8('a' = 1, 'b' = 2)"},
	} {
		if narrow, wide := parseType(c[0]), parseType(c[1]); !holds(wide, narrow) || holds(narrow, wide) {
			t.Errorf("%s must hold %s, and not the reverse", c[1], c[0])
		}
	}
}

// Two databases stand for two servers that do not replicate.
func TestPlanBehindBalancer(t *testing.T) {
	house := testkit.ClickHouseCurrent(t)
	servers, requests := []testkit.ClickHouse{house.Database(t), house.Database(t)}, atomic.Int64{}
	balancer := httptest.NewServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			params := r.In.URL.Query()
			params.Set("database", servers[requests.Add(1)%2].Name)
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "http", house.Addr, params.Encode()
		},
	})
	defer balancer.Close()
	for address, want := range map[string]connectors.Code{
		house.Addr: "", balancer.Listener.Addr().String(): connectors.CodeServerSetting,
	} {
		surveyed := []connectors.SurveyedTable{{Table: shop("t", "id int")}}
		_, err := (&task{}).PlanTargets(t.Context(), configOf(servers[0].Loader(), address), surveyed)
		if code, _ := connectors.CodeOf(err); code != want || (err == nil) != (want == "") {
			t.Errorf("got %v, want the code %q", err, want)
		}
	}
}
