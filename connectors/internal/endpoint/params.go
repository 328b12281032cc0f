package endpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// Take removes the parameters with the names, which are separated by spaces. It ignores their case,
// and returns the value of the first that the URL has.
func Take(a *connectors.Address, names string) (value string, found bool) {
	for name := range strings.FieldsSeq(names) {
		for _, given := range slices.Sorted(maps.Keys(a.Params)) {
			if strings.EqualFold(given, name) {
				if !found {
					value, found = a.Params[given], true
				}
				delete(a.Params, given)
			}
		}
	}
	return value, found
}

// Rename gives one name to a parameter that has one of the other names.
func Rename(a *connectors.Address, name, others string) {
	if value, found := Take(a, name+" "+others); found {
		a.Params[name] = value
	}
}

// Switch takes a parameter that is on or off. It is on without a value.
func Switch(a *connectors.Address, names string) (on, found bool, err error) {
	value, found := Take(a, names)
	switch strings.ToLower(value) {
	case "", "true", "1", "yes", "on":
		return found, found, nil
	case "false", "0", "no", "off":
		return false, true, nil
	}
	return false, true, fmt.Errorf("the parameter %s must be true or false", strings.Fields(names)[0])
}

// Warning returns a finding about a part of a URL that has no effect, or less than it asks for.
func Warning(message, fix string) connectors.Finding {
	return connectors.Finding{Code: connectors.CodeNoEffect, Message: message, Fix: fix}
}

// FirstHost removes all hosts but the first, for a connector that connects to one.
func FirstHost(a *connectors.Address) []connectors.Finding {
	hosts := a.Hosts()
	if *a = hosts[0]; len(hosts) == 1 {
		return nil
	}
	return []connectors.Finding{Warning(
		"The URL has several hosts, but Millrace uses only the first, "+a.Host+".",
		"Use a host name that always leads to the primary.",
	)}
}

// HTTPS switches a scheme such as name+http to name+https if one of the parameters is on.
func HTTPS(a *connectors.Address, names, port string) error {
	for name := range strings.FieldsSeq(names) {
		on, _, err := Switch(a, name)
		if err != nil {
			return err
		}
		if on {
			system, _, _ := strings.Cut(a.Scheme.Name, "+")
			a.Scheme = connectors.Scheme{Name: system + "+https", Port: port}
		}
	}
	return nil
}

// HTTPURL returns the address behind a scheme such as name+https, without login and parameters.
func HTTPURL(a *connectors.Address, path string) string {
	_, scheme, _ := strings.Cut(a.Scheme.Name, "+")
	server := connectors.Address{
		Scheme: connectors.Scheme{Name: cmp.Or(scheme, "http")}, Host: a.Host, Port: a.PortOrDefault(), Path: path,
	}
	return server.URL()
}

// PlainHTTP warns of TLS files that a URL without TLS does not use.
func PlainHTTP(a *connectors.Address, caParam string) []connectors.Finding {
	if a.Params[caParam] == "" || strings.HasSuffix(a.Scheme.Name, "https") {
		return nil
	}
	system, _, _ := strings.Cut(a.Scheme.Name, "+")
	return []connectors.Finding{Warning(
		"The connection is not encrypted, so the parameter "+caParam+" has no effect.",
		"Begin the URL with "+system+"+https://.",
	)}
}

// SameHTTP is a Key.Harmless for HTTP URLs that differ only in TLS.
func SameHTTP(before, after string) bool {
	return strings.ReplaceAll(before, "https://", "http://") == strings.ReplaceAll(after, "https://", "http://")
}

// SameExceptParams returns a Key.Harmless for URLs that differ only in parameters. Those for which
// matters is true must be the same.
func SameExceptParams(matters func(name, value string) bool) func(before, after string) bool {
	essence := func(url string) string {
		server, query, _ := strings.Cut(url, "?")
		pairs := slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
			name, value, _ := strings.Cut(pair, "=")
			return !matters(strings.ToLower(name), value)
		})
		slices.Sort(pairs)
		return strings.TrimSuffix(server, "/") + "?" + strings.Join(pairs, "&")
	}
	return func(before, after string) bool { return essence(before) == essence(after) }
}

// Reasons for Param.Ignored.
const (
	OwnPool     = "Millrace manages its own connections"
	OwnTimeouts = "Millrace has its own timeouts and retries"
	OwnSession  = "Millrace chooses the session's encoding and time zone, so that values stay exact"
	OtherDriver = "it configures another client's driver"
)

// poolParams are those of Prisma, Rails, SQLAlchemy and pgxpool.
var poolParams = connectors.Param{
	Names: "connection_limit pool_timeout pool pool_size pool_recycle max_overflow connectionLimit maxPoolSize " +
		"minPoolSize pool_max_conns pool_min_conns reconnect",
	Ignored: OwnPool,
}
