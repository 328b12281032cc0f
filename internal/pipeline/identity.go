package pipeline

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// identifyTime limits the search for the server behind two addresses.
const identifyTime = 10 * time.Second

// site is the address of a source or target, with the connector that can log in there.
type site struct {
	*address
	connector Member
}

func siteOf(a *address, members []Member, part string) site {
	at := slices.IndexFunc(members, func(m Member) bool { return m.Part == part && m.Config[keyOutputTopic] == "" })
	if at < 0 {
		return site{address: a}
	}
	return site{a, members[at]}
}

// isAliasOf reports whether two addresses lead to one server although their texts differ, for example
// through a proxy. It is false if a server cannot tell.
func (s site) isAliasOf(ctx context.Context, other site) bool {
	if slices.Equal(s.servers(), other.servers()) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTime)
	defer cancel()
	if s.tunnel == other.tunnel && (s.sharesServer(other.address) || intersect(s.lookUp(ctx), other.lookUp(ctx))) {
		return true
	}
	id := s.identify(ctx)
	return id != "" && id == other.identify(ctx)
}

// identify returns the identity of the running server, or "".
func (s site) identify(ctx context.Context) (id string) {
	_ = s.connector.call(func(p *connectors.Plugin, resolved settings) error { // the plan reports a failed login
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
func (a *address) lookUp(ctx context.Context) (sockets []string) {
	for _, one := range a.Hosts() {
		resolved, _ := config.Resolve(settings{"host": one.Host, "port": one.PortOrDefault()}) // Check reports errors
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

// on returns the address with the hosts of another one.
func (a *address) on(other *address) *address {
	moved := *a
	moved.Host, moved.Port = other.Host, other.Port
	return &moved
}

// withoutHarmless returns the definition with the old values of the fields whose change needs no new
// connector: the approved columns, some types and layouts, and other names for the same servers.
func (c *change) withoutHarmless(ctx context.Context, before *definition, l *layout) *definition {
	next := c.expand(l)
	d := c.withHosts(before, func(part string, now, old *address) bool {
		return slices.Equal(now.servers(), old.servers()) ||
			siteOf(now, next, part).isAliasOf(ctx, siteOf(old, c.old.Members, part))
	})
	d.spec.Approved = before.spec.Approved
	d.keepChoicesOf(before)
	return d
}

// withPlacesOf returns the definition with the hosts and routes of another one. They decide the
// origin and destination of rows, but not their content.
func (d *definition) withPlacesOf(before *definition) *definition {
	out := d.withHosts(before, func(string, *address, *address) bool { return true })
	out.spec.Routes = before.spec.Routes
	return out
}

// withHosts returns a copy in which the sources and targets that pass a test have their earlier hosts.
func (d *definition) withHosts(before *definition, test func(part string, now, old *address) bool) *definition {
	out := *d
	out.sources, out.targets = slices.Clone(d.sources), slices.Clone(d.targets)
	for _, old := range before.sources {
		if at := slices.Index(d.sourceNames(), old.Name); at >= 0 && test(old.Name, d.sources[at].address, old.address) {
			out.sources[at].address = d.sources[at].on(old.address)
		}
	}
	for _, old := range before.targets {
		if at := slices.Index(d.targetNames(), old.Name); at >= 0 && test(old.Name, d.targets[at].address, old.address) {
			out.targets[at].address = d.targets[at].on(old.address)
		}
	}
	return &out
}

// unalias gives a target the hosts of the first of the plan's own targets that is in the same database.
// members has the target's connectors.
func (p *planner) unalias(ctx context.Context, t target, members []Member) target {
	for _, own := range p.targets {
		if own.address == t.address {
			break
		}
		isAlike := own.endpoint == t.endpoint && own.Path == t.Path && !t.endpoint.Target.Events
		if isAlike && !p.down[own.Name] &&
			siteOf(own.address, p.next.Members, own.Name).isAliasOf(ctx, siteOf(t.address, members, t.Name)) {
			t.address = t.on(own.address)
			t.tunnel = own.tunnel
			break
		}
	}
	return t
}
