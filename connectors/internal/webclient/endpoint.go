package webclient

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// urlToken matches a reference, the placeholder of the http sink, an escape, or else one character.
var urlToken = regexp.MustCompile(`(?s)\$\{[a-zA-Z]\w*:[^}]*\}|\$\{topic\}|%[0-9a-fA-F]{2}|.`)

// escapeInvalid escapes only the characters that a request line cannot have. With one of them in a
// path, net/url would encode the whole path anew.
func escapeInvalid(written string) string {
	invalid := " \"#%<>\\^`{|}"
	return urlToken.ReplaceAllStringFunc(written, func(token string) string {
		switch {
		case token == "?":
			invalid = " \"#%<>"
		case token[0] > '~':
			return url.PathEscape(token)
		case len(token) == 1 && strings.Contains(invalid, token):
			return fmt.Sprintf("%%%02X", token[0])
		}
		return token
	})
}

// AddressKeys returns the keys for a pipeline's URL. scheme is http or https. A login in the URL
// becomes basic authentication.
func AddressKeys(a *connectors.Address, scheme string) map[string]string {
	server := *a
	server.Scheme.Name, server.User, server.Password, server.Written = scheme, "", "", escapeInvalid(a.Written)
	keys := map[string]string{URL: server.URL(), User: a.User, Password: a.Password}
	if a.User != "" {
		keys["auth.type"] = "basic"
	}
	return keys
}

// RepairQuery escapes the characters that a request line cannot have in a URL's query.
func RepairQuery(u *url.URL) { u.RawQuery = escapeInvalid("?" + u.RawQuery)[1:] }

// SetParam replaces or adds a parameter. The others keep their spelling and order.
func SetParam(u *url.URL, name, value string) {
	pairs := slices.DeleteFunc(strings.Split(u.RawQuery, "&"), func(pair string) bool {
		written, _, _ := strings.Cut(pair, "=")
		decoded, _ := url.QueryUnescape(written)
		return pair == "" || decoded == name
	})
	u.RawQuery = strings.Join(append(pairs, url.QueryEscape(name)+"="+url.QueryEscape(value)), "&")
}
