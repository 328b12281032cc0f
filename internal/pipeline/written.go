package pipeline

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// The path and the parameters of an HTTP-like URL belong to the receiver, so they keep their spelling.

// parseWritten takes the text after the host. Params gets only Millrace's own parameters.
func (a *address) parseWritten(text string) (err error) {
	_, query := cut(text, "?")
	has := func(name string) bool { return strings.Contains("&"+mask(query), "&"+name+"=") }
	hasLogin := has("password") && (has("user") || a.User != "") && a.Password == ""
	a.Written = rewriteParams(text, func(name, value, pair string) []string {
		_, repeated := a.Params[name]
		switch _, own := a.param(name); {
		case hasLogin && name == "user":
			a.User = unescape(value)
			return nil
		case hasLogin && name == "password":
			a.Password = unescape(value)
			return nil
		case own && !paramForm.MatchString(name):
			err = errors.New("the URL's parameters must have the form ?name=value&name=value")
		case repeated:
			err = fmt.Errorf("the URL has the parameter %s twice", name)
		case own:
			a.Params[name] = unescape(value)
		}
		return []string{pair}
	})
	return err
}

// rewriteParams replaces each parameter of a path with a query by the results of rewrite.
func rewriteParams(text string, rewrite func(name, value, pair string) []string) string {
	path, query := cut(text, "?")
	if query == "" {
		return text
	}
	var pairs []string
	for masked := range strings.SplitSeq(mask(query), "&") {
		pair := query[:len(masked)]
		query = strings.TrimPrefix(query[len(pair):], "&")
		name, value := cut(pair, "=")
		pairs = append(pairs, rewrite(name, value, pair)...)
	}
	if len(pairs) == 0 {
		return path
	}
	return path + "?" + strings.Join(pairs, "&")
}

// removeOwnParams leaves only the receiver's parameters in Written.
func (a *address) removeOwnParams() {
	a.Written = rewriteParams(a.Written, func(name, _, pair string) []string {
		if _, own := a.param(name); own {
			return nil
		}
		return []string{pair}
	})
}

// shownWritten returns Written without its secrets. isSecret decides on a parameter's value.
func (a *address) shownWritten(hidesPath bool, isSecret func(name, value string) bool) string {
	text := rewriteParams(a.Written, func(name, value, pair string) []string {
		switch isFlag := strings.Trim(value, "=") == ""; {
		case isFlag && pair != "" && isSecret("", name): // a token can stand alone, and end in =
			pair = hidden
		case !isFlag && isSecret(unescape(name), unescape(value)):
			pair = name + "=" + hidden
		}
		return []string{pair}
	})
	if path, _ := cut(text, "?"); hidesPath {
		return "/" + hidden + text[len(path):]
	}
	return text
}

// addressOf returns the address of a source or target, or nil.
func (d *definition) addressOf(part string) *address {
	if at := slices.Index(d.sourceNames(), part); at >= 0 {
		return d.sources[at].address
	}
	if at := slices.Index(d.targetNames(), part); at >= 0 {
		return d.targets[at].address
	}
	return nil
}

// keepStoredURL gives a connector its stored URL until the user changes the URL. Earlier releases
// spelled it differently, and a source's offset and a receiver's signature can depend on the spelling.
func (d *definition) keepStoredURL(part string, c settings) {
	now := d.addressOf(part)
	if d.stored == nil || now == nil || now.endpoint.OtherParams != connectors.ParamsOwn {
		return
	}
	before, err := define(d.stored.Spec)
	if err != nil {
		return
	}
	place := func(a *address) [4]string { return [4]string{a.Scheme.Name, a.Host, a.Port, a.Written} }
	if old := before.addressOf(part); old == nil || place(old) != place(now) {
		return
	}
	for _, m := range membersOf(d.stored.Members, part) {
		for _, key := range now.endpoint.URLKeys {
			if c[key] != "" && m.Config[key] != "" {
				c[key] = m.Config[key]
			}
		}
	}
}
