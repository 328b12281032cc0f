package upgrade

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// stateURLs spells each HTTP URL in the definition as its connector has it. Release 0.4 decoded the path
// and sorted the parameters. A source's offset and a receiver's signature can depend on that spelling.
func stateURLs(p *stored.Pipeline, d *definition.Definition) {
	expanded := expand(p, d)
	respell := func(url *string, part string) {
		address, m := d.AddressOf(part), p.End(part)
		if address.Endpoint.OtherParams != connectors.ParamsOwn {
			return
		}
		for _, key := range address.Endpoint.URLKeys {
			if used := m.Config[key]; strings.Contains(used, "://") && used != expanded.End(part).Config[key] {
				*url = respellURL(*url, address.Written, used)
			}
		}
	}
	for i, s := range d.Sources {
		respell(&p.Spec.Sources[i].URL, s.Name)
	}
	for i, t := range d.Targets {
		respell(&p.Spec.Targets[i].URL, t.Name)
	}
}

// respellURL returns a definition's URL with the path and parameters of the one that its connector
// uses. written has the receiver's part of url. The other parameters are Millrace's own, and stay.
func respellURL(url, written, used string) string {
	server, rest := cutServer(url)
	_, respelled := cutServer(used)
	for _, param := range paramsOf(rest) {
		if slices.Contains(paramsOf(written), param) {
			continue
		}
		if len(paramsOf(respelled)) == 0 {
			respelled += "?" + param
		} else {
			respelled += "&" + param
		}
	}
	return server + respelled
}

// cutServer cuts a URL behind its host and port. References to secrets may contain delimiters.
func cutServer(url string) (server, rest string) {
	masked := definition.Mask(url)
	host := strings.Index(masked, "://") + len("://")
	end := host + strings.IndexAny(masked[host:]+"/", "/?")
	return url[:end], url[end:]
}

// paramsOf returns the parameters behind a path as they are written, each with its value.
func paramsOf(text string) (params []string) {
	path, query, _ := strings.Cut(definition.Mask(text), "?")
	at := len(path) + 1
	for masked := range strings.SplitSeq(query, "&") {
		if masked != "" {
			params = append(params, text[at:at+len(masked)])
		}
		at += len(masked) + 1
	}
	return params
}
