package connectors

import (
	"cmp"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Address is the URL of a pipeline's source or target. Its parts are decoded, and may contain
// references to secrets, such as ${env:NAME}.
type Address struct {
	Scheme         Scheme
	User, Password string
	// Host has no brackets, and Port is empty if the URL has none. For several hosts, Host is their
	// list as it was written, with ports. A Host that begins with a slash is a socket.
	Host, Port string
	// Path has no leading slash.
	Path   string
	Params map[string]string
	// Written is the text after the host, with the user's escapes and order, and without the parameters
	// that have become keys. Only endpoints with ParamsOwn have it. URL prefers it to Path and Params.
	Written string
}

// PortOrDefault returns the URL's port, or else the scheme's.
func (a *Address) PortOrDefault() string { return cmp.Or(a.Port, a.Scheme.Port) }

var reference = regexp.MustCompile(`\$\{[a-zA-Z]\w*:[^}]*\}`)

// escape encodes a part of a URL, except its references.
func escape(text string) string {
	if at := reference.FindStringIndex(text); at != nil {
		return escape(text[:at[0]]) + text[at[0]:at[1]] + escape(text[at[1]:])
	}
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// URL returns the address as text, with its password.
func (a *Address) URL() string {
	text := a.Scheme.Name + "://"
	if a.Password != "" {
		text += escape(a.User) + ":" + escape(a.Password) + "@"
	} else if a.User != "" {
		text += escape(a.User) + "@"
	}
	switch plain := reference.ReplaceAllString(a.Host, ""); {
	case strings.HasPrefix(a.Host, "/"):
		text += escape(a.Host)
	case strings.Contains(plain, ":") && !strings.Contains(plain, ","):
		text += "[" + a.Host + "]"
	default:
		text += a.Host
	}
	if a.Port != "" {
		text += ":" + a.Port
	}
	if a.Written != "" {
		return text + a.Written
	}
	if a.Path != "" || len(a.Params) > 0 {
		text += "/" + strings.ReplaceAll(escape(a.Path), "%2F", "/")
	}
	separator := "?"
	for _, name := range slices.Sorted(maps.Keys(a.Params)) {
		text, separator = text+separator+name+"="+escape(a.Params[name]), "&"
	}
	return text
}

// Hosts returns a copy of the address for each of its hosts.
func (a *Address) Hosts() (hosts []Address) {
	plain := reference.ReplaceAllStringFunc(a.Host, func(r string) string { return strings.Repeat("x", len(r)) })
	if !strings.Contains(plain, ",") || strings.HasPrefix(plain, "/") {
		return []Address{*a}
	}
	rest := a.Host
	for item := range strings.SplitSeq(plain, ",") {
		one := *a
		one.Host, rest = rest[:len(item)], rest[min(len(item)+1, len(rest)):]
		if colon := strings.LastIndexByte(item, ':'); colon > strings.LastIndexByte(item, ']') {
			one.Host, one.Port = one.Host[:colon], one.Host[colon+1:]
		}
		one.Host = strings.Trim(one.Host, "[]")
		hosts = append(hosts, one)
	}
	return hosts
}
