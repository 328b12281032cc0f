package cli

import (
	"cmp"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/auth/vault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// reach is how to come in at a REST API: this cluster's, or a Kafka Connect's. Each flag has its variable in the environment, which is read late,
// so that no help shows a secret as the flag's default.
type reach struct {
	// prefix of the flags, empty or "connect-", and whose REST it is.
	prefix, whose string
	given         struct {
		files       tlsfile.Files
		user, token string
	}
	// What complete makes of it.
	user, token string            // user is name:password
	transport   http.RoundTripper // nil: the default
}

func (r *reach) flag(name string) string { return "--" + r.prefix + name }

// env names a flag's variable.
func (r *reach) env(name string) string {
	return "MILLRACE_" + strings.ToUpper(strings.ReplaceAll(r.prefix+name, "-", "_"))
}

func (r *reach) flags(p *pflag.FlagSet) {
	add := func(to *string, name, doc string) {
		p.StringVar(to, r.prefix+name, "", strings.ReplaceAll(doc, "ENV", r.env(name)))
	}
	add(&r.given.files.CA, "cacert",
		"For https: PEM file with the certificate authorities for "+r.whose+
			"'s certificate (ENV). Empty: those of the system.")
	add(&r.given.files.Cert, "cert", "For https: PEM file with a client certificate (ENV).")
	add(&r.given.files.Key, "key", "For https: PEM file with the client certificate's private key (ENV).")
	add(&r.given.user, "user", "If "+r.whose+" requires a login: NAME:PASSWORD. Safer as an environment variable (ENV), or as a reference: 'NAME:${file:/etc/logins:password}', ${env:…}, ${dir:…}.")
	add(&r.given.token, "token", "If "+r.whose+" requires a login: a token, given in the same ways (ENV).")
}

// complete adds what the environment says, resolves references, and makes the transport.
func (r *reach) complete() error {
	settings, err := config.VaultFromEnv()
	if err == nil {
		err = vault.Register(settings)
	}
	if err != nil {
		return fault.New(fault.Invalid, "%v", err)
	}
	g := r.given
	files := tlsfile.Files{
		CA: cmp.Or(g.files.CA, os.Getenv(r.env("cacert"))), Cert: cmp.Or(g.files.Cert, os.Getenv(r.env("cert"))), Key: cmp.Or(g.files.Key, os.Getenv(r.env("key"))),
	}
	if g.user == "" && g.token == "" { // a login by flag is the whole of it
		g.user, g.token = os.Getenv(r.env("user")), os.Getenv(r.env("token"))
	}
	resolved, problems := config.Resolve(map[string]string{r.flag("user"): g.user, r.flag("token"): g.token})
	if err := configdef.AsError(problems); err != nil {
		return fault.New(fault.Invalid, "%v", err)
	}
	r.user, r.token = resolved[r.flag("user")], resolved[r.flag("token")]
	if _, _, ok := strings.Cut(r.user, ":"); r.user != "" && (!ok || r.token != "") {
		return fault.New(fault.Invalid, "%s must be NAME:PASSWORD, and cannot be combined with %s", r.flag("user"),
			r.flag("token"))
	}
	if !files.Set() {
		r.transport = httpclient.Transport(httpclient.Options{})
		return nil
	}
	s, err := tlsfile.Load(files, slog.New(slog.DiscardHandler))
	if err != nil {
		return fault.New(fault.Invalid, "%s, %s, %s: %v", r.flag("cacert"), r.flag("cert"), r.flag("key"), err)
	}
	r.transport = httpclient.Transport(httpclient.Options{DialTLS: s.DialContext, Proxy: httpclient.Direct})
	return nil
}

// api calls the REST at an address, which may lack http://. A login that is part of the address is taken out of it, lest errors show it.
func (r *reach) api(address string) (*api.Client, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return nil, fault.New(fault.Invalid, "the address of %s must be http://HOST:PORT or https://HOST:PORT", r.whose)
	}
	inURL := u.User
	u.User = nil
	a := api.NewClient(u.String())
	a.HTTP.Transport = r.transport
	switch {
	case r.token != "":
		a.Token = r.token
	case r.user != "":
		a.User, a.Password, _ = strings.Cut(r.user, ":")
	case inURL != nil:
		a.User = inURL.Username()
		a.Password, _ = inURL.Password()
	default:
		useStoredLogin(a)
	}
	a.LogIn = r.flag("user") + " NAME:PASSWORD (" + r.env("user") + ") or " + r.flag("token") + " (" + r.env("token") + ")"
	return a, nil
}
