package revision

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// identifyTime limits the search for the server behind two addresses.
const identifyTime = 10 * time.Second

// site is the address of a source or target, with the connector that can log in there.
type site struct {
	*definition.Location
	connector stored.Member
}

// SiteOf pairs an address with the connector of a source or target, if members has one.
func SiteOf(a *definition.Location, members []stored.Member, part string) site {
	at := slices.IndexFunc(members, func(m stored.Member) bool {
		return m.Part == part && m.Config[definition.KeyOutputTopic] == ""
	})
	if at < 0 {
		return site{Location: a}
	}
	return site{a, members[at]}
}

// IsAliasOf reports whether two addresses lead to one server although their texts differ, for example
// through a proxy. It is false if a server cannot tell.
func (s site) IsAliasOf(ctx context.Context, other site) bool {
	if slices.Equal(s.Servers(), other.Servers()) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTime)
	defer cancel()
	if s.Tunnel == other.Tunnel && (s.SharesServer(other.Location) ||
		definition.Intersect(lookUp(ctx, s.Location), lookUp(ctx, other.Location))) {
		return true
	}
	id := s.identify(ctx)
	return id != "" && id == other.identify(ctx)
}

// identify returns the identity of the running server, or "".
func (s site) identify(ctx context.Context) (id string) {
	// The plan reports a failed login.
	_ = s.connector.Call(func(p *connectors.Plugin, resolved definition.Settings) error {
		end, err := pairing.OfConnector(p, resolved, s.connector.Part)
		if err == nil {
			defer end.Close()
			id, err = end.Identify(ctx)
		}
		return err
	})
	return id
}

// lookUp returns the servers' IP addresses with their ports. It returns none for a name that only a
// tunnel can resolve. A socket counts as this machine.
func lookUp(ctx context.Context, a *definition.Location) (sockets []string) {
	for _, one := range a.Hosts() {
		// Check reports errors.
		resolved, _ := config.Resolve(definition.Settings{"host": one.Host, "port": one.PortOrDefault()})
		if strings.HasPrefix(resolved["host"], "/") {
			if sockets = append(sockets, resolved["host"]+":"+resolved["port"]); strings.Contains(resolved["host"], ":") {
				continue // the folder of a proxy, named after its remote server
			}
			resolved["host"] = "localhost"
		}
		ips, _ := net.DefaultResolver.LookupHost(ctx, resolved["host"])
		for _, ip := range ips {
			sockets = append(sockets, net.JoinHostPort(ip, resolved["port"]))
		}
	}
	return sockets
}

// withoutHarmless returns the definition with the old values of the fields whose change needs no new
// connector: the approved columns, some types and layouts, other names for the same servers, and
// the servers of busy moves.
func (c *Change) withoutHarmless(
	ctx context.Context, before *definition.Definition, l *expansion.Layout,
) *expansion.Blueprint {
	next := c.Expand(l)
	d := withHosts(c.Blueprint, before, func(part string, now, old *definition.Location) bool {
		isSame := slices.Equal(now.Servers(), old.Servers()) ||
			SiteOf(now, next, part).IsAliasOf(ctx, SiteOf(old, c.Old.Members, part))
		if isSame {
			delete(c.busyMoves, part)
		}
		return isSame || c.busyMoves[part]
	})
	d.Spec.Approved = before.Spec.Approved
	d.KeepChoicesOf(before)
	return d
}

// withPlacesOf returns the definition with the hosts and routes of another one. They decide the
// origin and destination of rows, but not their content.
func withPlacesOf(d *expansion.Blueprint, before *definition.Definition) *expansion.Blueprint {
	out := withHosts(d, before, func(string, *definition.Location, *definition.Location) bool { return true })
	out.Spec.Routes = before.Spec.Routes
	return out
}

// withHosts returns a copy in which the sources and targets that pass a test have their earlier hosts.
func withHosts(
	d *expansion.Blueprint, before *definition.Definition, test func(part string, now, old *definition.Location) bool,
) *expansion.Blueprint {
	out := *d
	out.Sources, out.Targets = slices.Clone(d.Sources), slices.Clone(d.Targets)
	for _, old := range before.Sources {
		if at := slices.Index(d.SourceNames(), old.Name); at >= 0 && test(old.Name, d.Sources[at].Location, old.Location) {
			out.Sources[at].Location = d.Sources[at].On(old.Location)
		}
	}
	for _, old := range before.Targets {
		if at := slices.Index(d.TargetNames(), old.Name); at >= 0 && test(old.Name, d.Targets[at].Location, old.Location) {
			out.Targets[at].Location = d.Targets[at].On(old.Location)
		}
	}
	return &out
}
