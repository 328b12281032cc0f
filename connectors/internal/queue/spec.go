package queue

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/clienttls"
)

// The keys that all have.
const (
	URL      = "connection.url"
	User     = "connection.user"
	Password = "connection.password"
	SSLCA    = "ssl.ca"
	SSLCert  = "ssl.cert"
	SSLKey   = "ssl.key"

	Topic = "topic"
	Gap   = "gap.policy"
	Batch = "max.poll.records"
)

// The groups of a form.
const (
	GroupConnection = "Connection"
	GroupRecord     = "Records"
	GroupMessage    = "Messages"
)

// The ways to go on where messages are missing.
const (
	GapFail     = "fail"
	GapContinue = "continue"
)

var rowEffects = configdef.RowEffects{
	Change: []string{URL},
	Stay:   []string{User, Password, SSLCA, SSLCert, SSLKey},
}

var tlsKeys = clienttls.Keys{CA: SSLCA, Cert: SSLCert, Key: SSLKey}

// Unreachable returns the error for a failed connection; see clienttls.Keys.Unreachable.
func Unreachable(server string, err error) error { return tlsKeys.Unreachable(server, err) }

// Server says what a system's addresses are like.
type Server struct {
	// Schemes of its URLs, and whether they mean TLS.
	Schemes map[string]bool
	// Port that is meant where the URL has none.
	Port string
	// Example is a URL, and Doc what else is to be said of it.
	Example, Doc string
	// Several servers may be named, with commas.
	Several bool
}

// Spec is the keys that say where the server is.
func (s Server) Spec() *configdef.Spec {
	schemes := strings.Join(slices.Sorted(maps.Keys(s.Schemes)), ":// or ") + "://"
	secure := []string{}
	for _, scheme := range slices.Sorted(maps.Keys(s.Schemes)) {
		if s.Schemes[scheme] {
			secure = append(secure, scheme+"://")
		}
	}
	return configdef.New(
		configdef.Key{
			Name: URL, Type: configdef.String, Required: true, Check: func(text string) error { return s.check(text, schemes) }, Importance: configdef.High, Group: GroupConnection, Width: configdef.WidthLong, Example: s.Example,
			Doc: fmt.Sprintf("Address of the server; %s means TLS. The login has its own keys.%s", strings.Join(secure, " or "), s.Doc),
		},
		configdef.Key{
			Name: User, Type: configdef.String, Default: "", Importance: configdef.High, Group: GroupConnection,
			Doc: "User for the login. Empty: none.",
		},
		configdef.Key{Name: Password, Type: configdef.Password, Default: "", Importance: configdef.High, Group: GroupConnection, Doc: "The user's password."},
		configdef.Key{Name: SSLCA, Type: configdef.String, Default: "", Importance: configdef.Low, Group: GroupConnection, Doc: "PEM file with the certificate authorities to trust. Empty: those of the system."},
		configdef.Key{Name: SSLCert, Type: configdef.String, Default: "", Importance: configdef.Low, Group: GroupConnection, Doc: "PEM file with the connector's own certificate, for servers that require one. Needs ssl.key."},
		configdef.Key{Name: SSLKey, Type: configdef.String, Default: "", Importance: configdef.Low, Group: GroupConnection, DependsOn: []string{SSLCert}, Doc: "PEM file with the private key of ssl.cert."},
	).Declare(rowEffects).Cross(func(v configdef.Values) []configdef.Problem {
		if (v.String(SSLCert) == "") != (v.String(SSLKey) == "") {
			return []configdef.Problem{configdef.Problem{Key: SSLKey, Value: v.String(SSLKey)}.
				WithMessage("%s and %s must be set together.", configdef.Ref("ssl.cert"), configdef.Ref("ssl.key"))}
		}
		return nil
	})
}

func (s Server) check(text, schemes string) error {
	if strings.Contains(text, "${") {
		return nil // a reference; looked at once it is resolved
	}
	_, err := s.parse(text, schemes)
	return err
}

func (s Server) parse(text, schemes string) ([]*url.URL, error) {
	list := []string{text}
	if s.Several {
		list = strings.Split(text, ",")
	}
	out := make([]*url.URL, 0, len(list))
	for _, one := range list {
		u, err := url.Parse(strings.TrimSpace(one))
		if err != nil || u.Host == "" {
			return nil, fmt.Errorf("the URL must have the form %shost:port", strings.SplitAfter(schemes, "://")[0])
		}
		if _, ok := s.Schemes[u.Scheme]; !ok {
			return nil, fmt.Errorf("the URL must begin with %s", schemes)
		}
		if u.User != nil {
			return nil, errors.New("the URL must not contain the login: use connection.user and connection.password")
		}
		if u.Port() == "" {
			u.Host += ":" + s.Port
		}
		out = append(out, u)
	}
	return out, nil
}

// Address is a server to connect to.
type Address struct {
	URLs           []*url.URL // with their ports; at least one
	User, Password string
	TLS            *tls.Config // nil: none
}

// Address reads the keys of Spec.
func (s Server) Address(v configdef.Values) (Address, error) {
	a := Address{User: v.String(User), Password: v.String(Password)}
	var err error
	if a.URLs, err = s.parse(v.String(URL), ""); err != nil {
		return a, configdef.Errorf("%s: %w", configdef.Ref(URL), err)
	}
	if s.Schemes[a.URLs[0].Scheme] {
		if a.TLS, err = tlsKeys.Config(v); err != nil {
			return a, &KeyError{tlsKeys.Wrong(v), err}
		}
		if len(a.URLs) == 1 {
			a.TLS.ServerName = a.URLs[0].Hostname()
		}
	}
	return a, nil
}

// ErrLogin is wrapped by the errors of a login that the server refuses.
var ErrLogin = configdef.Errorf("the server refuses the login: check %s and %s", configdef.Ref(User),
	configdef.Ref(Password))

// Validate tries to connect, and binds what is wrong to its key. connect hangs up by itself.
func Validate(ctx context.Context, spec *configdef.Spec, config map[string]string, connect func(context.Context, configdef.Values) error) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	err := connect(ctx, v)
	if err == nil {
		return nil
	}
	var keyed *KeyError
	key := URL
	switch {
	case errors.As(err, &keyed):
		key = keyed.Key
	case errors.Is(err, ErrLogin):
		key = User
	}
	server, mentions := v.String(URL), configdef.MentionsOf(err)
	if key != URL {
		server += mentions.Sprintf(" with %s", configdef.Ref(key+"="+v.Given()[key]))
	}
	return []configdef.Problem{{
		Key: key, Value: v.Given()[key], Mentions: mentions,
		Message: fmt.Sprintf("Cannot use the server at %s: %s.", server, strings.TrimRight(err.Error(), ".")),
	}}
}

// KeyError is what is wrong with what a key names on the server.
type KeyError struct {
	Key string
	Err error
}

// Error tells the cause; Validate names the key.
func (e *KeyError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *KeyError) Unwrap() error { return e.Err }
