package reconcile

import (
	"crypto/hmac"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/assign"
	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/function/runtimes"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// grantEvery lets a lower share reach its task before another task gets the difference.
	grantEvery = 500 * time.Millisecond
	// busyFor is the time for which a task keeps its share after its backlog has ended.
	busyFor = 3 * time.Second
)

// Grants has the fields Hosts and Share of each task's function. It is immutable. A grant that has
// not changed keeps its pointer.
type Grants map[state.UnitID]*clusterv1.Function

// Granter decides which workers may host a task's instances, and divides the caps of functions.
// It has only soft state, and is safe for concurrent use.
type Granter struct {
	mu     sync.Mutex // guards the fields
	grants Grants
	busy   map[state.UnitID]time.Time
	index  uint64
	at     time.Time
}

// Grants returns the grants of the tasks whose function has auto or a cap.
func (g *Granter) Grants(s *state.State, sessions *session.Registry, now time.Time) Grants {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.Index() == g.index && now.Sub(g.at) < grantEvery || len(s.Functions()) == 0 {
		return g.grants
	}
	next, users, workers := Grants{}, map[*commandv1.Function][]state.UnitID{}, sessions.Workers()
	for _, c := range s.Connectors() {
		f := functionOf(s, c)
		if f == nil {
			continue
		}
		auto, capped := fleet.IsAuto(functionKeys(c), f.Scale), capsOf(f) != fleet.Caps{}
		if !auto && !capped {
			continue
		}
		for task := range c.TaskConfigs {
			u := state.UnitID{Connector: c.Name, Task: int32(task)}
			next[u] = &clusterv1.Function{}
			if a, _ := s.Assignment(u); auto {
				next[u].Hosts = hostsFor(s, workers, a.Worker, NeededLabels(s, c))
			}
			if capped {
				users[f] = append(users[f], u)
			}
		}
	}
	for f, units := range users {
		for i, share := range fleet.Divide(capsOf(f), g.describe(units, sessions, now)) {
			next[units[i]].Share = &clusterv1.FunctionShare{CallsMax: int32(share.Calls), CallsPerSecond: share.Rate}
		}
	}
	for u, grant := range next {
		if proto.Equal(grant, g.grants[u]) {
			next[u] = g.grants[u]
		}
	}
	maps.DeleteFunc(g.busy, func(u state.UnitID, _ time.Time) bool { return next[u] == nil })
	g.grants, g.index, g.at = next, s.Index(), now
	return next
}

// describe returns the present shares and loads of tasks.
func (g *Granter) describe(units []state.UnitID, sessions *session.Registry, now time.Time) []fleet.User {
	if g.busy == nil {
		g.busy = map[state.UnitID]time.Time{}
	}
	users := make([]fleet.User, len(units))
	for i, u := range units {
		status, _ := sessions.Status(u)
		load, share := status.GetProgress().GetFunctionLoad(), g.grants[u].GetShare()
		if status.GetState() == clusterv1.State_STATE_RUNNING && fleet.IsBusy(load) {
			g.busy[u] = now
		}
		users[i] = fleet.User{
			Share: fleet.Caps{Calls: int(share.GetCallsMax()), Rate: share.GetCallsPerSecond()},
			Busy:  now.Sub(g.busy[u]) < busyFor, InFlight: int(load.GetCallsInFlight()),
		}
	}
	return users
}

func capsOf(f *commandv1.Function) fleet.Caps {
	calls, _ := strconv.Atoi(f.Scale[fleet.CallsMax])
	rate, _ := strconv.ParseFloat(f.Scale[fleet.CallsPerSecond], 64)
	return fleet.Caps{Calls: calls, Rate: rate}
}

// hostsFor returns the workers besides owner that have the labels and accept instances.
func hostsFor(s *state.State, live []session.Worker, owner string, labels map[string]string) []*clusterv1.FunctionHost {
	var hosts []*clusterv1.FunctionHost
	for _, w := range live {
		if id := w.Node.Id; id != owner && w.HostAddr != "" && assign.Allowed(w.Node.Labels, labels) {
			draining := w.Draining || s.Drained(id)
			hosts = append(hosts, &clusterv1.FunctionHost{Worker: id, Addr: w.HostAddr, Draining: draining})
		}
	}
	return hosts
}

// functionKeys returns the function.* keys with which a connector overrides its deployed function.
func functionKeys(c *state.Connector) map[string]string {
	_, nameKey := state.FunctionOf(c.Config)
	prefix, own := strings.TrimSuffix(nameKey, state.FunctionKey), map[string]string{}
	for key, value := range c.Config {
		if name, ok := strings.CutPrefix(key, prefix); ok && key != nameKey && strings.HasPrefix(name, "function.") {
			own[name] = value
		}
	}
	return own
}

// Vouch returns the version that a host may run for a task, with the connector's own settings.
func Vouch(s *state.State, live []session.Worker, r *clusterv1.VouchRequest) (*clusterv1.FunctionVersion, error) {
	if key := s.Cluster().GetNodeKey(); len(key) == 0 || !hmac.Equal(r.Proof, fleet.Proof(key, r)) {
		return nil, errors.New("the request is not signed by a node of this cluster")
	}
	a, _ := s.Assignment(state.UnitID{Connector: r.Unit.GetConnector(), Task: r.Unit.GetTask()})
	if a.Worker == "" || a.Epoch != r.Epoch || !Owns(s, a.Worker, a.Unit) {
		return nil, errors.New("the task has moved or restarted")
	}
	c, _ := s.Connector(a.Unit.Connector)
	f, own := functionOf(s, c), functionKeys(c)
	// A task keeps an earlier version while the current one does not start.
	at := slices.IndexFunc(f.GetVersions(), func(v *commandv1.FunctionVersion) bool { return v.Digest == r.Digest })
	if at < 0 || !fleet.IsAuto(own, f.Scale) {
		return nil, errors.New("the task's function lacks this version, or its maximum is not auto")
	}
	version := versionMessage(f, f.Versions[at].Version)
	labels := runtimes.Needed(version.Settings)
	maps.Copy(labels, Placement(c.Config))
	isHost := func(h *clusterv1.FunctionHost) bool { return h.Worker == r.Host && !h.Draining }
	if !slices.ContainsFunc(hostsFor(s, live, a.Worker, labels), isHost) {
		return nil, errors.New("the worker is draining, or lacks the task's runtime or labels")
	}
	settings := map[string]string{}
	for _, layer := range []map[string]string{version.Settings, f.Scale, own} {
		maps.Copy(settings, layer)
	}
	version.Settings = settings
	return version, nil
}
