package definition

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// Remark is a finding about a URL.
type Remark struct {
	connectors.Finding
	// Insecure makes it an error: the parameter may ask for more security than Millrace applies.
	Insecure bool
	// Guess shows it only if the connector's check fails.
	Guess bool
}

// SecurityParam matches the names of parameters that may ask for more security.
var SecurityParam = regexp.MustCompile(`(?i)ssl|tls|crypt|cert|trust|verif|secur|auth|gss|krb|kerb|bind|peer|cipher`)

// tableParams maps the keys of a source of records to their parameters.
var tableParams = map[string]string{
	"table": connectors.TableNameKey, "key": connectors.TableKeyKey, "complete": "table.complete",
}

// Param finds the description of a parameter.
func (a *Location) Param(name string) (connectors.Param, bool) {
	for _, p := range a.Endpoint.Params {
		for known := range strings.FieldsSeq(p.Names) {
			if strings.HasSuffix(known, ".") && strings.HasPrefix(name, known) {
				p.Key += name
				return p, true
			}
			if strings.EqualFold(known, name) {
				return p, true
			}
		}
	}
	if strings.Contains(name, ".") && a.Endpoint.OtherParams != connectors.ParamsOwn {
		return connectors.Param{Key: name}, true
	}
	return connectors.Param{}, false
}

// applyParams removes the parameters from the address that its driver does not read. It returns the
// config keys that they set, with the given keys.
func (a *Location) applyParams(given Settings) (config Settings, err error) {
	if normalize := a.Endpoint.Normalize; normalize != nil {
		dotted := maps.Clone(a.Params)
		maps.DeleteFunc(dotted, func(name, _ string) bool { return !strings.Contains(name, ".") })
		findings, err := normalize(&a.Address, Merge(dotted, given))
		if err != nil {
			return nil, err
		}
		for _, f := range findings {
			a.Remarks = append(a.Remarks, Remark{Finding: f})
		}
	}
	config = Settings{}
	for _, name := range slices.Sorted(maps.Keys(a.Params)) {
		p, known := a.Param(name)
		if !known {
			if p, err = a.unknownParam(name); err != nil {
				return nil, err
			}
		}
		if p.Key != "" {
			config[p.Key] = a.Params[name]
		}
		if p.Ignored != "" {
			a.Remarks = append(a.Remarks, Remark{
				Code: connectors.CodeNoEffect, Message: fmt.Sprintf("The parameter %s has no effect: %s.", name, p.Ignored),
			})
		}
		if !p.Keep {
			delete(a.Params, name)
		}
	}
	a.removeOwnParams()
	maps.Copy(config, given)
	a.Tunnel = config[a.Endpoint.TunnelKey]
	return config, a.checkParts()
}

// unknownParam decides on a parameter that the endpoint does not describe.
func (a *Location) unknownParam(name string) (connectors.Param, error) {
	var effective []string
	for _, p := range a.Endpoint.Params {
		if p.Ignored == "" {
			effective = append(effective, strings.Fields(p.Names)...)
		}
	}
	if t := a.Endpoint.Target; t != nil && t.Schemas {
		effective = append(effective, SchemaParams...)
	}
	near := configdef.Nearest(name, append(effective, "user", "password"))
	insecure, others := SecurityParam.MatchString(name+" "+near), a.Endpoint.OtherParams
	r := Remark{
		Code: connectors.CodeNoEffect, Message: fmt.Sprintf("The parameter %s is unknown, and has no effect.", name),
	}
	if s := a.Endpoint.Source; s != nil && s.Records && tableParams[name] != "" {
		r.Fix = fmt.Sprintf("Did you mean %s?", tableParams[name])
	} else if near != "" {
		r.Fix = fmt.Sprintf("Did you mean %s?", near)
	}
	switch {
	case others == connectors.ParamsChecked:
		r.Message, r.Guess = fmt.Sprintf("The parameter %s is unknown, so the server gets it as a setting.", name), true
	case others == connectors.ParamsIgnored:
		if r.Insecure = insecure; insecure && near == "" {
			r.Fix = "Remove it. To secure the connection, use the parameters of the system's own client."
		}
	case near != "":
		return connectors.Param{}, fmt.Errorf("the parameter %s is unknown; did you mean %s?", name, near)
	case insecure:
		return connectors.Param{}, fmt.Errorf("the parameter %s is not supported, and may ask for more security than "+
			"Millrace would apply; remove it, and see the URLs in the guide to pipelines", name)
	}
	a.Remarks = append(a.Remarks, r)
	return connectors.Param{Keep: others != ""}, nil
}

// checkParts checks host and database, which parameters can have set.
func (a *Location) checkParts() error {
	switch {
	case a.Host == "" && !a.Scheme.Local && !a.Endpoint.OptionalHost:
		return errHost
	case strings.HasPrefix(a.Host, "/") && !a.Endpoint.Sockets:
		return errors.New("this kind of URL cannot name a socket; name a host, such as 127.0.0.1")
	case a.Endpoint.NeedsDatabase && a.Path == "":
		return fmt.Errorf("the URL needs a database, as in %s://user@host/shop", a.Scheme.Name)
	}
	return nil
}
