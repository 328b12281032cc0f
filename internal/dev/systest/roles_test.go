package systest

import (
	"bufio"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// nodesWithRoles starts a leader and a follower. It returns the Authorization header of each role.
func nodesWithRoles(t *testing.T, roles, lines []string, args ...string) (fleet.Cluster, string, map[string]string) {
	t.Helper()
	headers := map[string]string{}
	for _, role := range append(roles, "admin") {
		token, line, err := login.TokenLine("user", role)
		if err != nil {
			t.Fatal(err)
		}
		headers[role], lines = "Bearer "+token, append(lines, line)
	}
	path := filepath.Join(t.TempDir(), "logins")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	args = append(args, "--brokers", embeddedBroker(t), "--rest-logins", path, "--cluster-secret", strings.Repeat("s", 20))
	f, c := begin(t, 2, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Login: headers["admin"], Args: args})
	c.Token = strings.TrimPrefix(headers["admin"], "Bearer ")
	return c, f.Nodes[1].REST, headers
}

// No route shows another team's names to a limited role, or a config to an operator. A follower forwards the requests.
func TestRolesWithPatterns(t *testing.T) {
	t.Parallel()
	c, follower, headers := nodesWithRoles(t, []string{"records:shop", "operate:shop", "operate"}, nil)
	const setting = "47110815"
	for _, name := range []string{"shop", "payroll"} {
		config := newLineCopy(t, name, 1).configs["source"]
		config["task.hang.timeout.ms"], config["errors.deadletterqueue.topic.name"] = setting, name+"-dead"
		create(t.Context(), t, c, name, config)
	}
	testkit.Eventually(t, time.Minute, "both topics have a record", func() error {
		for _, topic := range []string{"shop", "payroll"} {
			body := firstLineOf(t, follower+"/millrace/v1/records/"+topic, headers["admin"])
			if !strings.Contains(body, `"connector":"`+topic) {
				return errors.New(body)
			}
		}
		return nil
	})
	var described struct{ Paths map[string]any }
	if err := c.Do(t.Context(), http.MethodGet, "/openapi.json", nil, &described); err != nil {
		t.Fatal(err)
	}
	for path := range described.Paths {
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "shop")
		secrets := map[string]string{"records:shop": "payroll", "operate:shop": "payroll", "operate": setting}
		for role, secret := range secrets {
			for _, query := range []string{"", "?expand=info&expand=status"} {
				if body := firstLineOf(t, follower+path+query, headers[role]); strings.Contains(body, secret) {
					t.Errorf("%s sees %s in %s: %s", role, secret, path+query, body)
				}
			}
		}
	}
	for _, x := range []struct {
		role, method, path string
		status             int
		want               string
	}{
		{"operate:shop", "GET", "/connectors", 200, "shop"},
		{"operate:shop", "GET", "/metrics", 403, "whole cluster"},
		{"operate:shop", "GET", "/millrace/v1/overview/stream?connector=payroll", 403, ""},
		{"operate:shop", "PUT", "/connectors/shop/pause", 202, ""},
		{"operate:shop", "PUT", "/connectors/payroll/pause?connector=shop", 403, ""},
		{"records:shop", "GET", "/millrace/v1/cluster/history?limit=2", 200, setting},
		{"records:shop", "GET", "/millrace/v1/records/shop", 200, "records"},
		{"records:shop", "GET", "/millrace/v1/records/payroll?connector=shop", 404, "your role"},
	} {
		status, _, body := ask(t, follower, x.method, x.path, "", "Authorization", headers[x.role])
		if status != x.status || !strings.Contains(body, x.want) {
			t.Errorf("%+v: %d %s", x, status, body)
		}
	}
}

// firstLineOf returns a whole JSON response, or the first event of a stream.
func firstLineOf(t *testing.T, address, authorization string) string {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	req.Header.Set("Authorization", authorization)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	line, _ := bufio.NewReader(resp.Body).ReadString('\n')
	return line
}
