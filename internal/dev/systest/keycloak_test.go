package systest

import (
	"errors"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// keycloakRealm follows docs/guides/single-sign-on.md. Only the program "script" has the cluster's audience.
const keycloakRealm = `{"realm": "test", "enabled": true, "accessTokenLifespan": 19,
"roles": {"realm": [{"name": "shop team"}]},
"users": [
  {"username": "alice", "enabled": true, "email": "alice@example.com", "firstName": "A", "lastName": "B",
   "realmRoles": ["shop team"], "credentials": [{"type": "password", "value": "secret"}]},
  {"username": "service-account-script", "enabled": true, "serviceAccountClientId": "script",
   "realmRoles": ["shop team"]}],
"clients": [
  {"clientId": "millrace", "publicClient": true, "redirectUris": ["http://127.0.0.1/millrace/v1/oidc/callback"],
   "attributes": {"pkce.code.challenge.method": "S256", "oauth2.device.authorization.grant.enabled": "true"},
   "protocolMappers": [{"name": "roles", "protocol": "openid-connect",
     "protocolMapper": "oidc-usermodel-realm-role-mapper",
     "config": {"claim.name": "realm_access.roles", "multivalued": "true", "id.token.claim": "true"}}]},
  {"clientId": "script", "secret": "secret", "serviceAccountsEnabled": true,
   "protocolMappers": [{"name": "api", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper",
     "config": {"included.custom.audience": "api", "access.token.claim": "true"}}]},
  {"clientId": "wiki", "secret": "secret", "serviceAccountsEnabled": true}]}`

func startKeycloak(t *testing.T) (issuer string) {
	home, addr := testkit.Package(t, "keycloak"), testkit.FreePort(t)
	dir := filepath.Join(home, "data", "import")
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/test-realm.json", []byte(keycloakRealm), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.CommandContext(t.Context(), home+"/bin/kc.sh", "start-dev", "--db=dev-mem", "--import-realm",
		"--http-host="+host, "--http-port="+port)
	cmd.Env = append(os.Environ(), "JAVA_OPTS_APPEND="+os.Getenv("SERVERS_JAVA_OPTIONS"))
	// The script passes SIGTERM on to the server. SIGKILL would leave the server running.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, time.Minute
	testkit.Background(t, cmd)
	issuer = "http://" + addr + "/realms/test"
	testkit.Eventually(t, 10*time.Minute, "Keycloak serves the realm", func() error {
		_, err := oidc.NewProvider(t.Context(), issuer)
		return err
	})
	return issuer
}

var (
	keycloakAction = regexp.MustCompile(`action="([^"]*/login-actions/[^"]*)"`)
	keycloakCode   = regexp.MustCompile(`name="code" value="([^"]*)"`)
)

// fillKeycloakForm returns the request that answers a login or consent form, or nil for other pages.
func fillKeycloakForm(address *url.URL, page string) *http.Request {
	action := keycloakAction.FindStringSubmatch(page)
	if action == nil {
		return nil
	}
	form := url.Values{"username": {"alice"}, "password": {"secret"}}
	if code := keycloakCode.FindStringSubmatch(page); code != nil {
		form = url.Values{"code": {code[1]}, "accept": {"Yes"}}
	}
	target, _ := address.Parse(html.UnescapeString(action[1]))
	req, _ := http.NewRequest(http.MethodPost, target.String(), strings.NewReader(form.Encode()))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return req
}

func TestKeycloak(t *testing.T) {
	t.Parallel()
	issuer := startKeycloak(t)
	_, node := checkSignOn(t, issuer)
	tokenOf := func(client string) string {
		c := clientcredentials.Config{
			ClientID: client, ClientSecret: "secret", TokenURL: issuer + "/protocol/openid-connect/token",
		}
		token, err := c.Token(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return token.AccessToken
	}
	expect := func(token string, status int, text string) error {
		got, _, body := ask(t, node, "GET", "/connectors", "", "Authorization", "Bearer "+token)
		if got != status || !strings.Contains(body, text) {
			return fmt.Errorf("got %d %s, want %d %s", got, body, status, text)
		}
		return nil
	}
	token := tokenOf("script")
	if err := errors.Join(expect(token, 200, "[]"), expect(tokenOf("wiki"), 401, "audience")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the token expires", func() error { return expect(token, 401, "expired") })
}
