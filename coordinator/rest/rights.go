package rest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/login"
)

// rule says who may use a route. If the path names a connector or pipeline, the permission must cover that name.
// Otherwise it must cover the whole cluster, unless the route is shared.
type rule struct {
	needs login.Permission
	// shared means that the response has no names, or only those that the user may see.
	shared bool
}

// rules has the exceptions, by method and path; ~ stands for api.Prefix. Any other GET needs SeeConfigs, and any other
// method Administer. So a new route is closed to the role operate, and a new list to roles with patterns.
var rules = func() map[string]rule {
	out := map[string]rule{}
	add := func(r rule, method, paths string) {
		for path := range strings.FieldsSeq(paths) {
			out[method+" "+strings.Replace(path, "~", api.Prefix, 1)] = r
		}
	}
	add(rule{login.SeeStatus, true}, http.MethodGet, `/ /health /openapi.json /docs /ui /ui/{file} ~/me
		/connector-plugins /connector-plugins/{plugin}/config ~/classes ~/classes/{plugin} ~/pipeline-systems
		/connectors ~/overview ~/overview/stream ~/problems ~/cluster ~/topics ~/dead-letters ~/pipelines`)
	add(rule{login.SeeStatus, false}, http.MethodGet, `/metrics ~/condition ~/node/logs/{connector}
		/connectors/{connector}/status /connectors/{connector}/tasks/{task}/status
		/connectors/{connector}/offsets /connectors/{connector}/topics
		~/connectors/{connector}/progress ~/connectors/{connector}/audit ~/connectors/{connector}/events
		~/connectors/{connector}/logs ~/connectors/{connector}/history ~/pipelines/{pipeline}/status`)
	add(rule{login.SeeConfigs, true}, http.MethodGet, `~/cluster/history`)
	add(rule{login.SeeRecords, true}, http.MethodGet, `~/records/{topic}`)
	add(rule{login.SeeRecords, false}, http.MethodGet, `~/records/{topic}/trail ~/pipelines/{pipeline}/parked
		~/pipelines/{pipeline}/trace ~/pipelines/{pipeline}/deliveries`)
	add(rule{login.Control, false}, http.MethodPut, `/connectors/{connector}/pause /connectors/{connector}/resume
		~/pipelines/{pipeline}/pause ~/pipelines/{pipeline}/resume`)
	add(rule{login.Control, false}, http.MethodPost, `~/restart-failed ~/pipelines/{pipeline}/sync
		/connectors/{connector}/restart /connectors/{connector}/tasks/{task}/restart`)
	// Backups and code can contain secrets.
	add(rule{login.Administer, false}, http.MethodGet, `~/cluster/backup ~/code/{digest}/content`)
	// A function's input has the values that it or a later step masks.
	add(rule{login.Administer, false}, http.MethodGet,
		`~/pipelines/{pipeline}/failed-inputs ~/node/failed-inputs/{connector}`)
	return out
}()

const noRole = "has no role: rest-logins lists none of the groups in the claim oidc-groups-claim"

var lacks = map[login.Permission]string{
	login.SeeStatus:  noRole,
	login.SeeConfigs: "cannot see configs; this needs the role read, records or admin",
	login.SeeRecords: "cannot see the records of topics; this needs the role records or admin",
	login.Control:    "may only read; METHOD needs the role admin or operate",
	login.Administer: "may only read; METHOD needs the role admin",
}

// rights returns the rights of a request's user.
func (s *Server) rights(r *http.Request) login.Rights {
	if s.opts.Logins == nil {
		return login.Rights{{Role: login.Admin}}
	}
	v, _ := r.Context().Value(user{}).(login.Voucher)
	return v.Rights
}

// ruleOf returns the rule of the route that serves a request, and the connector or pipeline in its path.
func ruleOf(routes []route, r *http.Request) (found rule, name string) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	segs, _ := segments(r) // a bad path gets its error later
	for _, x := range at(routes, segs) {
		if x.method != method {
			continue
		}
		if i := max(slices.Index(x.segs, "{connector}"), slices.Index(x.segs, "{pipeline}")); i >= 0 {
			name = segs[i]
		}
		standard := rule{needs: login.Administer}
		if method == http.MethodGet {
			standard.needs = login.SeeConfigs
		}
		return cmp.Or(rules[method+" "+x.path], standard), name
	}
	if method == http.MethodGet || method == http.MethodOptions {
		return rule{login.SeeStatus, true}, ""
	}
	return rule{needs: login.Administer}, ""
}

// refusal says why a user may not send a request, as a sentence without its subject. It returns "" if the user may.
func refusal(rights login.Rights, routes []route, r *http.Request) string {
	found, name := ruleOf(routes, r)
	if found.shared {
		name = r.URL.Query().Get("connector")
	}
	switch {
	case rights.Everywhere(found.needs):
		return ""
	case !rights.Somewhere(login.SeeStatus):
		return noRole
	case found.needs == login.Administer && r.Method == http.MethodGet:
		return "cannot see secrets; this needs the role admin"
	case found.needs == login.Administer && rights.Somewhere(login.Control):
		return "may only restart, pause and resume; this needs the role admin"
	case !rights.Somewhere(found.needs):
		return strings.Replace(lacks[found.needs], "METHOD", r.Method, 1)
	case name == "" && !found.shared || r.URL.Query().Get("function") != "":
		return "has a role only for some names, but this request concerns the whole cluster"
	case name != "" && !rights.On(found.needs, name):
		return fmt.Sprintf("has no role that allows this for %q", name)
	}
	return ""
}
