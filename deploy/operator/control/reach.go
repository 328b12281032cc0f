package control

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// Reach is how to call the REST API of a cluster.
type Reach struct {
	URL string
	// CA, Cert and Key are PEM files, as those of the millrace command. Changed files are read again.
	CA, Cert, Key string
	// Token, the file of one, or User as NAME:PASSWORD log in.
	Token, TokenFile, User string
}

// Client makes a client for the API.
func (r Reach) Client(log *slog.Logger) (*api.Client, error) {
	u, err := url.Parse(r.URL)
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("the address of the Millrace cluster must be http://HOST:PORT or https://HOST:PORT: set --url or MILLRACE_URL")
	}
	c := api.NewClient(u.String())
	c.LogIn = "--token-file (MILLRACE_TOKEN_FILE), MILLRACE_TOKEN or MILLRACE_USER"
	c.Elsewhere = "Check --url (MILLRACE_URL)"
	logins := 0
	for _, given := range []string{r.Token, r.TokenFile, r.User} {
		if given != "" {
			logins++
		}
	}
	name, password, ok := strings.Cut(r.User, ":")
	if logins > 1 || r.User != "" && !ok {
		return nil, errors.New("set --token-file, MILLRACE_TOKEN, or MILLRACE_USER=NAME:PASSWORD, but only one of them")
	}
	c.Token, c.User, c.Password = r.Token, name, password
	var options httpclient.Options
	if files := (tlsfile.Files{CA: r.CA, Cert: r.Cert, Key: r.Key}); files.Set() {
		s, err := tlsfile.Load(files, log)
		if err != nil {
			return nil, fmt.Errorf("cannot read --cacert, --cert and --key: %w", err)
		}
		options.TLS, options.DialTLS = s.Client(), s.DialContext
	}
	transport := httpclient.Transport(options)
	c.HTTP.Transport = transport
	if r.TokenFile != "" {
		if _, err := os.Stat(r.TokenFile); err != nil {
			return nil, fmt.Errorf("read --token-file: %w", err)
		}
		c.HTTP.Transport = &tokenFile{transport, r.TokenFile}
	}
	return c, nil
}

// tokenFile logs in with the token that a file has now: Kubernetes replaces mounted Secrets while the pod runs.
type tokenFile struct {
	next http.RoundTripper
	path string
}

// RoundTrip sends a request with the token.
func (t *tokenFile) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := os.ReadFile(t.path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the token: %w", err)
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return t.next.RoundTrip(r)
}
