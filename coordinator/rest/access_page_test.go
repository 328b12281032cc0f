package rest

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// guardWith returns a function that reports whether a login with one of the roles gets past the guard. All names in
// the path are "shop".
func guardWith(t *testing.T, roles ...string) func(role string, r route) bool {
	t.Helper()
	var lines []string
	headers := map[string]string{}
	for _, role := range roles {
		token, line, err := login.TokenLine("user", role)
		if err != nil {
			t.Fatal(err)
		}
		headers[role], lines = "Bearer "+token, append(lines, line)
	}
	path, log := filepath.Join(t.TempDir(), "logins"), slog.New(slog.DiscardHandler)
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	logins, err := login.Load(path, log)
	if err != nil {
		t.Fatal(err)
	}
	guard := (&Server{opts: Options{Logins: logins, Logger: log}}).guarded(http.NotFoundHandler())
	names := regexp.MustCompile(`\{\w+\}`)
	return func(role string, r route) bool {
		w, req := httptest.NewRecorder(), httptest.NewRequest(r.method, names.ReplaceAllString(r.path, "shop"), nil)
		req.Header.Set("Authorization", headers[role])
		guard.ServeHTTP(w, req)
		return w.Code == http.StatusNotFound
	}
}

func TestEachRoleOnEachRoute(t *testing.T) {
	t.Parallel()
	passes := guardWith(t, "admin", "read", "read:sh*", "read:crm", "records", "records:sh*", "records:crm",
		"operate", "operate:sh*", "operate:crm")
	controls := regexp.MustCompile(`/(pause|resume|restart|restart-failed|sync)$`)
	configs := regexp.MustCompile(`^/connectors/\{connector\}(/config|/tasks|/tasks-config)?$|\{pipeline\}$|` +
		`/functions|/code/|/cluster/(history|backup)|/records/`)
	showsRecords := regexp.MustCompile(`/records/|/(parked|trace|deliveries)$`)
	showsSecrets := regexp.MustCompile(`/(backup|content)$|/failed-inputs`)
	unused := maps.Clone(rules)
	for _, r := range (&Server{}).routes() {
		delete(unused, r.method+" "+r.path)
		expect := func(role string, want bool) {
			if passes(role, r) != want {
				t.Errorf("%s %s with the role %q: passes is %v", r.method, r.path, role, !want)
			}
		}
		expect("admin", true)
		expect("", slices.Contains(open, r.path))
		reads := r.method == http.MethodGet && !showsSecrets.MatchString(r.path)
		expect("records", reads)
		expect("read", reads && !showsRecords.MatchString(r.path))
		if !reads || configs.MatchString(r.path) {
			expect("operate", controls.MatchString(r.path))
		}
		if strings.Contains(r.path, "{connector}") || strings.Contains(r.path, "{pipeline}") {
			for _, role := range []string{"read", "records", "operate"} {
				expect(role+":sh*", passes(role, r))
				expect(role+":crm", false)
			}
		} else if !reads {
			expect("operate:sh*", false)
		}
	}
	if len(unused) > 0 {
		t.Errorf("rules without a route: %v", unused)
	}
}

func TestVisiblePipelines(t *testing.T) {
	t.Parallel()
	all := &api.Pipelines{}
	for _, name := range []string{"shop", "payroll"} {
		spec := api.PipelineSpec{Name: name, Tables: []string{"orders"}}
		all.Pipelines = append(all.Pipelines, api.PipelineSummary{Pipeline: api.Pipeline{Spec: spec}})
	}
	got := fmt.Sprint(visible(login.Rights{{Role: login.Operate, Patterns: []string{"shop"}}}, all))
	if !strings.Contains(got, "shop") || strings.Contains(got, "payroll") || strings.Contains(got, "orders") {
		t.Error(got)
	}
}

// docs/reference/access.md lists each route with the roles that the guard admits.
func TestAccessPage(t *testing.T) {
	t.Parallel()
	roles := []string{"operate", "read", "records", "admin"}
	passes := guardWith(t, append([]string{"records:shop", "operate:shop"}, roles...)...)
	var page strings.Builder
	page.WriteString("# Roles for each route\nGenerated from the code. With `rest-logins`, a request needs one of the " +
		"listed roles. Without logins, everybody who reaches the port has full access.\n" +
		"[Security](../security.md) describes the roles.\n\n" +
		"| method | path | roles | also with name patterns |\n|---|---|---|---|\n")
	for _, r := range (&Server{}).routes() {
		admitted, limited := keep(roles, func(role string) bool { return passes(role, r) }), "no"
		if passes("", r) {
			admitted = []string{"none"}
		}
		if passes("records:shop", r) || passes("operate:shop", r) {
			limited = "yes"
		}
		fmt.Fprintf(&page, "| %s | `%s` | %s | %s |\n", r.method, r.path, strings.Join(admitted, ", "), limited)
	}
	testkit.Golden(t, "../../docs/reference/access.md", page.String())
}
