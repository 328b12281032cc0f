package pipeline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// address is the URL of a source or target. Its parts are decoded, and may contain references to secrets.
// net/url cannot parse it: references and unescaped passwords contain delimiters, and its errors quote the password.
type address struct {
	system         *system
	scheme         string
	user, password string
	host, port     string
	// path has no leading slash.
	path   string
	params map[string]string
	// tunnel is the SSH server that resolves the host, if there is one.
	tunnel string
}

var (
	reference  = regexp.MustCompile(`\$\{[a-zA-Z]\w*:[^}]*\}`)
	schemeForm = regexp.MustCompile(`^[a-z][a-z0-9+]{0,30}$`)
	hostForm   = regexp.MustCompile(`^([\pL\pN_.-]+|\[[0-9a-fA-F:.]+\])(?::(.*))?$`)
	paramForm  = regexp.MustCompile(`^[\w.-]+$`)
	queryForm  = regexp.MustCompile(`/[^?]*\?[\w.-]+=`)
)

// mask overwrites references with letters, so that a search for delimiters skips them.
func mask(text string) string {
	return reference.ReplaceAllStringFunc(text, func(r string) string { return strings.Repeat("x", len(r)) })
}

// cut is strings.Cut outside references.
func cut(text, separator string) (before, after string) {
	if i := strings.Index(mask(text), separator); i >= 0 {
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

// escape encodes a part of a URL, except its references.
func escape(text string) string {
	if at := reference.FindStringIndex(text); at != nil {
		return escape(text[:at[0]]) + text[at[0]:at[1]] + escape(text[at[1]:])
	}
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// parseAddress parses the URL of one of the systems. Its errors quote only the scheme and names of parameters.
func parseAddress(text string, systems map[string]*system) (*address, error) {
	if !utf8.ValidString(text) || strings.ContainsFunc(strings.TrimSpace(text), unicode.IsControl) {
		return nil, errors.New("the URL contains a control character or invalid UTF-8")
	}
	scheme, rest := cut(strings.TrimPrefix(strings.TrimSpace(text), "jdbc:"), "://")
	a := &address{scheme: strings.ToLower(scheme), params: map[string]string{}}
	if rest == "" || !schemeForm.MatchString(a.scheme) {
		return nil, errors.New("the URL must have the form postgres://user:password@host:port/database")
	}
	if a.system = systems[a.scheme]; a.system == nil {
		return nil, fmt.Errorf("the scheme %s is not supported here; %s",
			a.scheme, suggest(a.scheme, slices.Sorted(maps.Keys(systems))))
	}
	if at := strings.LastIndex(mask(rest), "@"); at >= 0 && !a.isLocal() {
		if queryForm.MatchString(mask(rest[:at])) {
			return nil, errors.New("the URL is ambiguous: write @ in a parameter as %40, and ? in a password as %3F")
		}
		user, password := cut(rest[:at], ":")
		a.user, a.password, rest = unescape(user), unescape(password), rest[at+1:]
	}
	rest, query := cut(rest, "?")
	host, path := cut(rest, "/")
	a.path = unescape(strings.TrimRight(path, "/"))
	if err := cmp.Or(a.parseHost(host), a.parseQuery(query)); err != nil {
		return nil, err
	}
	return a, nil
}

func (a *address) isLocal() bool { return strings.HasSuffix(a.scheme, "file") }

func (a *address) parseHost(text string) error {
	if a.isLocal() {
		if text != "" || a.path == "" {
			return fmt.Errorf("the URL needs an absolute path, as in %s:///data/copy", a.scheme)
		}
		return nil
	}
	if a.system.class == classMongoDB && strings.Contains(text, ",") {
		a.host = text // the driver checks a list of hosts
		return nil
	}
	match := hostForm.FindStringSubmatch(mask(text))
	if match == nil {
		return errors.New("the URL's host is missing or invalid")
	}
	a.host, a.port = strings.Trim(text[:len(match[1])], "[]"), text[len(text)-len(match[2]):]
	if n, err := strconv.ParseUint(a.port, 10, 16); a.port != "" && !isReference(a.port) && (err != nil || n == 0) {
		return errors.New("the URL's port must be a number from 1 to 65535; a login needs @ before the host")
	}
	return nil
}

func isReference(text string) bool { return text != "" && reference.FindString(text) == text }

func (a *address) parseQuery(query string) error {
	for pair := range strings.SplitSeq(query, "&") {
		name, value, ok := strings.Cut(pair, "=")
		switch _, repeated := a.params[name]; {
		case pair == "":
		case !ok || !paramForm.MatchString(name):
			return errors.New("the URL's parameters must have the form ?name=value&name=value")
		case repeated:
			return fmt.Errorf("the URL has the parameter %s twice", name)
		case name == "user":
			a.user = unescape(value)
		case name == "password":
			a.password = unescape(value)
		default:
			a.params[name] = unescape(value)
		}
	}
	return nil
}

func (a *address) portOrDefault() string { return cmp.Or(a.port, a.system.port) }

// String returns the URL with its password.
func (a *address) String() string {
	text := a.scheme + "://"
	if a.password != "" {
		text += escape(a.user) + ":" + escape(a.password) + "@"
	} else if a.user != "" {
		text += escape(a.user) + "@"
	}
	if strings.Contains(mask(a.host), ":") && !strings.Contains(a.host, ",") {
		text += "[" + a.host + "]"
	} else {
		text += a.host
	}
	if a.port != "" {
		text += ":" + a.port
	}
	if a.path != "" || len(a.params) > 0 {
		text += "/" + strings.ReplaceAll(escape(a.path), "%2F", "/")
	}
	separator := "?"
	for _, name := range slices.Sorted(maps.Keys(a.params)) {
		text, separator = text+separator+name+"="+escape(a.params[name]), "&"
	}
	return text
}

// httpURL returns the HTTP address behind a scheme such as iceberg+https, without login and parameters.
func (a *address) httpURL(path string) string {
	_, scheme, _ := strings.Cut(a.scheme, "+")
	return (&address{scheme: cmp.Or(scheme, "http"), host: a.host, port: a.portOrDefault(), path: path}).String()
}

// server identifies the server as far as the URL's text can.
func (a *address) server() string {
	host := strings.ToLower(a.host)
	if net.ParseIP(host).IsLoopback() {
		host = "localhost"
	}
	return a.tunnel + " " + host + ":" + a.portOrDefault()
}
