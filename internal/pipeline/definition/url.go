package definition

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The path and the parameters of an HTTP-like URL belong to the receiver, so they keep their spelling.

// parseWritten takes the text after the host. Params gets only Millrace's own parameters.
func (a *Location) parseWritten(text string) (err error) {
	_, query := cut(text, "?")
	has := func(name string) bool { return strings.Contains("&"+Mask(query), "&"+name+"=") }
	hasLogin := has("password") && (has("user") || a.User != "") && a.Password == ""
	a.Written = rewriteParams(text, func(name, value, pair string) []string {
		_, repeated := a.Params[name]
		switch _, own := a.Param(name); {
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
	for masked := range strings.SplitSeq(Mask(query), "&") {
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
func (a *Location) removeOwnParams() {
	a.Written = rewriteParams(a.Written, func(name, _, pair string) []string {
		if _, own := a.Param(name); own {
			return nil
		}
		return []string{pair}
	})
}

// shownWritten returns Written without its secrets. isSecret decides on a parameter's value.
func (a *Location) shownWritten(hidesPath bool, isSecret func(name, value string) bool) string {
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

// AddressOf returns the address of a source or target, or nil.
func (d *Definition) AddressOf(part string) *Location {
	if at := slices.Index(d.SourceNames(), part); at >= 0 {
		return d.Sources[at].Location
	}
	if at := slices.Index(d.TargetNames(), part); at >= 0 {
		return d.Targets[at].Location
	}
	return nil
}
