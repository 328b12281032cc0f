package definition

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
)

// Location is the URL of a source or target. Its parts are decoded, and may contain references to secrets.
// net/url cannot parse it: references and unescaped passwords contain delimiters, and its errors quote the password.
type Location struct {
	connectors.Address
	Endpoint *connectors.Endpoint
	// Tunnel is the SSH server that resolves the host, if there is one.
	Tunnel string
	// Remarks are the plan's findings about the URL's parameters.
	Remarks []Remark
}

var (
	reference  = regexp.MustCompile(`\$\{[a-zA-Z]\w*:[^}]*\}`)
	schemeForm = regexp.MustCompile(`^[a-z][a-z0-9+_]{0,30}$`)
	hostForm   = regexp.MustCompile(`^([\pL\pN_.-]+|\[[0-9a-fA-F:.]+\]|%2[fF][\w.%-]*)(?::(.*))?$`)
	paramForm  = regexp.MustCompile(`^[\w.-]+$`)
	queryForm  = regexp.MustCompile(`/[^?]*\?[\w.-]+=`)
	// loginInQuery matches a URL whose first @ follows the parameter user or password, as in JDBC.
	loginInQuery = regexp.MustCompile(`^[\w.-]+(:\d+)?/[^@?]*\?([^@]*&)?(user|password)=`)

	errHost = errors.New("the URL's host is missing or invalid")
)

// Mask overwrites references with letters, so that a search for delimiters skips them.
func Mask(text string) string {
	return reference.ReplaceAllStringFunc(text, func(r string) string { return strings.Repeat("x", len(r)) })
}

// cut is strings.Cut outside references.
func cut(text, separator string) (before, after string) {
	if i := strings.Index(Mask(text), separator); i >= 0 {
		return text[:i], text[i+len(separator):]
	}
	return text, ""
}

// unescape decodes percent escapes outside references. Text with a bare percent sign, such as 100%, stays unchanged.
func unescape(text string) string {
	if at := reference.FindStringIndex(text); at != nil {
		return unescape(text[:at[0]]) + text[at[0]:at[1]] + unescape(text[at[1]:])
	}
	if decoded, err := url.PathUnescape(text); err == nil && utf8.ValidString(decoded) {
		return decoded
	}
	return text
}

// ParseAddress parses the URL of a source or target. Its errors quote only the scheme and names of
// parameters.
func ParseAddress(text string, kind connectors.Kind) (*Location, error) {
	if !utf8.ValidString(text) || strings.ContainsFunc(strings.TrimSpace(text), unicode.IsControl) {
		return nil, errors.New("the URL contains a control character or invalid UTF-8")
	}
	scheme, rest := cut(strings.TrimSpace(text), "://")
	if nested, ok := strings.CutPrefix(strings.ToLower(scheme), "jdbc:"); ok {
		scheme = strings.ReplaceAll(nested, ":", "+") // as in jdbc:system:https
	}
	if scheme = strings.ToLower(scheme); rest == "" || !schemeForm.MatchString(scheme) {
		return nil, errors.New("the URL must have the form scheme://user:password@host:port/database, " +
			"or file:///absolute/path for files")
	}
	a, err := addressFor(scheme, kind)
	if err != nil {
		return nil, err
	}
	login := Mask(rest)
	if t := a.Endpoint.Target; t != nil && t.Events || a.Endpoint.OtherParams == connectors.ParamsOwn {
		login = login[:strings.IndexAny(login+"/", "/?")] // paths and parameters such as ?to= often have an @
	}
	if at := strings.LastIndex(login, "@"); at >= 0 && !a.Scheme.Local && !loginInQuery.MatchString(Mask(rest)) {
		if queryForm.MatchString(Mask(rest[:at])) {
			return nil, errors.New("the URL is ambiguous: write @ in a parameter as %40, and ? in a password as %3F")
		}
		user, password := cut(rest[:at], ":")
		a.User, a.Password, rest = unescape(user), unescape(password), rest[at+1:]
	}
	location, query := cut(rest, "?")
	host, path := cut(location, "/")
	if a.Endpoint.OtherParams == connectors.ParamsOwn {
		a.Path, err = unescape(path), a.parseWritten(rest[len(host):])
	} else {
		a.Path, err = unescape(strings.TrimRight(path, "/")), a.parseQuery(query)
	}
	if err := cmp.Or(a.parseHosts(host), err); err != nil {
		return nil, err
	}
	return a, nil
}

// addressFor returns an empty address with the endpoint that has a scheme.
func addressFor(name string, kind connectors.Kind) (*Location, error) {
	var known []string
	for _, e := range connectors.Endpoints() {
		if e.Kind() != kind {
			continue
		}
		if scheme, ok := e.Scheme(name); ok {
			return &Location{Scheme: scheme, Params: Settings{}, Endpoint: e}, nil
		}
		for _, scheme := range e.Schemes {
			known = append(known, scheme.Name)
		}
	}
	slices.Sort(known)
	return nil, fmt.Errorf("the scheme %s is not supported here; %s", name, suggest(name, known))
}

// parseHosts accepts an empty host, because a parameter can name it.
func (a *Location) parseHosts(text string) error {
	if inner, ok := strings.CutPrefix(text, "tcp("); ok { // as Go's driver for MySQL writes it
		text = strings.TrimSuffix(inner, ")")
	}
	switch {
	case a.Scheme.Local && (text != "" || a.Path == ""):
		return fmt.Errorf("the URL needs an absolute path, as in %s:///data/copy", a.Scheme.Name)
	case text == "":
		return nil
	case !a.Endpoint.ManyHosts || !strings.Contains(Mask(text), ","):
		return a.parseHost(text)
	}
	for item := range strings.SplitSeq(Mask(text), ",") {
		if err := a.parseHost(item); err != nil {
			return err
		}
	}
	a.Host, a.Port = text, ""
	return nil
}

func (a *Location) parseHost(text string) error {
	match := hostForm.FindStringSubmatch(Mask(text))
	if match == nil {
		return errHost
	}
	a.Host, a.Port = unescape(strings.Trim(text[:len(match[1])], "[]")), text[len(text)-len(match[2]):]
	if strings.HasPrefix(a.Host, "%") {
		return errHost
	}
	if n, err := strconv.ParseUint(a.Port, 10, 16); a.Port != "" && !isReference(a.Port) && (err != nil || n == 0) {
		return errors.New("the URL's port must be a number from 1 to 65535; a login needs @ before the host")
	}
	return nil
}

func isReference(text string) bool { return text != "" && reference.FindString(text) == text }

func (a *Location) parseQuery(query string) error {
	for pair := range strings.SplitSeq(query, "&") {
		name, value, hasValue := strings.Cut(pair, "=")
		_, known := a.Param(name) // any other word without a value may be the rest of a password
		switch _, repeated := a.Params[name]; {
		case pair == "":
		case !hasValue && !known || !paramForm.MatchString(name):
			return errors.New("the URL's parameters must have the form ?name=value&name=value")
		case repeated:
			return fmt.Errorf("the URL has the parameter %s twice", name)
		case name == "user":
			a.User = unescape(value)
		case name == "password":
			a.Password = unescape(value)
		default:
			a.Params[name] = unescape(value)
		}
	}
	return nil
}

// Servers identifies the URL's servers as far as its text can.
func (a *Location) Servers() (servers []string) {
	for _, one := range a.Hosts() {
		host := strings.ToLower(one.Host)
		if net.ParseIP(host).IsLoopback() {
			host = "localhost"
		}
		servers = append(servers, a.Tunnel+" "+host+":"+one.PortOrDefault())
	}
	slices.Sort(servers)
	return servers
}

// SharesServer reports whether two URLs name one server.
func (a *Location) SharesServer(other *Location) bool { return Intersect(a.Servers(), other.Servers()) }

// Intersect reports whether two lists have a common item.
func Intersect(a, b []string) bool {
	return slices.ContainsFunc(a, func(item string) bool { return slices.Contains(b, item) })
}

// HasKey reports whether the connector of a source or target has a config key.
func (a *Location) HasKey(name string) (has bool) {
	if plugin, ok := connectors.Lookup(a.Endpoint.Class); ok {
		_, has = plugin.Spec.Lookup(name)
	}
	return has
}

// On returns the address with the hosts of another one.
func (a *Location) On(other *Location) *Location {
	moved := *a
	moved.Host, moved.Port = other.Host, other.Port
	return &moved
}
