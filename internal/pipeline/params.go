package pipeline

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
)

// remark is a finding about a URL.
type remark struct {
	connectors.Finding
	// insecure makes it an error for a new pipeline. Earlier releases accepted the URL, so it
	// cannot always be one.
	insecure bool
	// guess shows it only if the connector's check fails.
	guess bool
}

// securityParam matches the names of parameters that may ask for more security.
var securityParam = regexp.MustCompile(`(?i)ssl|tls|crypt|cert|trust|verif|secur|auth|gss|krb|kerb|bind|peer|cipher`)

// tableParams maps the keys of a source of records to their parameters.
var tableParams = map[string]string{
	"table": connectors.TableNameKey, "key": connectors.TableKeyKey, "complete": "table.complete",
}

// param finds the description of a parameter.
func (a *address) param(name string) (connectors.Param, bool) {
	for _, p := range a.endpoint.Params {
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
	if strings.Contains(name, ".") && a.endpoint.OtherParams != connectors.ParamsOwn {
		return connectors.Param{Key: name}, true
	}
	return connectors.Param{}, false
}

// applyParams removes the parameters from the address that its driver does not read. It returns the
// config keys that they set, with the given keys.
func (a *address) applyParams(given settings) (config settings, err error) {
	if normalize := a.endpoint.Normalize; normalize != nil {
		dotted := maps.Clone(a.Params)
		maps.DeleteFunc(dotted, func(name, _ string) bool { return !strings.Contains(name, ".") })
		findings, err := normalize(&a.Address, merge(dotted, given))
		if err != nil {
			return nil, err
		}
		for _, f := range findings {
			a.remarks = append(a.remarks, remark{Finding: f})
		}
	}
	config = settings{}
	for _, name := range slices.Sorted(maps.Keys(a.Params)) {
		p, known := a.param(name)
		if !known {
			if p, err = a.unknownParam(name); err != nil {
				return nil, err
			}
		}
		if p.Key != "" {
			config[p.Key] = a.Params[name]
		}
		if p.Ignored != "" {
			a.remarks = append(a.remarks, remark{Finding: connectors.Finding{
				Code: connectors.CodeNoEffect, Message: fmt.Sprintf("The parameter %s has no effect: %s.", name, p.Ignored),
			}})
		}
		if !p.Keep {
			delete(a.Params, name)
		}
	}
	a.removeOwnParams()
	maps.Copy(config, given)
	a.tunnel = config[a.endpoint.TunnelKey]
	return config, a.checkParts()
}

// unknownParam decides on a parameter that the endpoint does not describe.
func (a *address) unknownParam(name string) (connectors.Param, error) {
	var effective []string
	for _, p := range a.endpoint.Params {
		if p.Ignored == "" {
			effective = append(effective, strings.Fields(p.Names)...)
		}
	}
	if t := a.endpoint.Target; t != nil && t.Schemas {
		effective = append(effective, schemaParams...)
	}
	near := configdef.Nearest(name, append(effective, "user", "password"))
	insecure, others := securityParam.MatchString(name+" "+near), a.endpoint.OtherParams
	r := remark{Finding: connectors.Finding{
		Code: connectors.CodeNoEffect, Message: fmt.Sprintf("The parameter %s is unknown, and has no effect.", name),
	}}
	if s := a.endpoint.Source; s != nil && s.Records && tableParams[name] != "" {
		r.Fix = fmt.Sprintf("Did you mean %s?", tableParams[name])
	} else if near != "" {
		r.Fix = fmt.Sprintf("Did you mean %s?", near)
	}
	switch {
	case others == connectors.ParamsChecked:
		r.Message, r.guess = fmt.Sprintf("The parameter %s is unknown, so the server gets it as a setting.", name), true
	case others == connectors.ParamsIgnored:
		if r.insecure = insecure; insecure && near == "" {
			r.Fix = "Remove it. To secure the connection, use the parameters of the system's own client."
		}
	case near != "":
		return connectors.Param{}, fmt.Errorf("the parameter %s is unknown; did you mean %s?", name, near)
	case insecure:
		return connectors.Param{}, fmt.Errorf("the parameter %s is not supported, and may ask for more security than "+
			"Millrace would apply; remove it, and see the URLs in the guide to pipelines", name)
	}
	a.remarks = append(a.remarks, r)
	return connectors.Param{Keep: others != ""}, nil
}

// checkParts checks host and database, which parameters can have set.
func (a *address) checkParts() error {
	switch {
	case a.Host == "" && !a.Scheme.Local && !a.endpoint.OptionalHost:
		return errHost
	case strings.HasPrefix(a.Host, "/") && !a.endpoint.Sockets:
		return errors.New("this kind of URL cannot name a socket; name a host, such as 127.0.0.1")
	case a.endpoint.NeedsDatabase && a.Path == "":
		return fmt.Errorf("the URL needs a database, as in %s://user@host/shop", a.Scheme.Name)
	}
	return nil
}

// addRemarks adds the remarks on the URL of a source or target. failed is true if its check has
// failed.
func (p *planner) addRemarks(m Member, failed bool) {
	var remarks []remark
	switch m.Role {
	case api.RoleSource:
		remarks = p.sources[slices.Index(p.sourceNames(), m.Part)].remarks
	case api.RoleTarget:
		remarks = p.target(m.Part).remarks
	}
	for _, r := range remarks {
		switch {
		case r.insecure && p.action == api.PlanCreate:
			p.add(api.SeverityError, m.Part, r.Finding)
		case failed || !r.guess:
			p.add(api.SeverityWarning, m.Part, r.Finding)
		}
	}
}
