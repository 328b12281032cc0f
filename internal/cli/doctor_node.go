package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
)

// Limits of what is well.
const (
	diskLow, diskFull = 1 << 30, 100 << 20
	// syncSlow is half of the time after which coordinators elect another leader.
	syncSlow   = 300 * time.Millisecond
	clocksWide = 2 * time.Second
	// nodeLimit is how long a node may take to answer; it looks at its disk and at the other nodes for that.
	nodeLimit = 12 * time.Second
)

// examined is what a node told of itself. ahead is how far its clock is ahead of the one here, less the time that the answer was on its way.
type examined struct {
	id, rest string
	told     *api.Condition
	ahead    time.Duration
	err      error
}

func (c *client) examineNodes(ctx context.Context, k *api.Cluster) []finding {
	scheme, _, found := strings.Cut(c.url, "://")
	if !found {
		scheme = "http"
	}
	all := make([]examined, len(k.Nodes))
	var g errgroup.Group // at once, for one that does not answer says nothing of the others
	for i, n := range k.Nodes {
		if n.REST == "" {
			continue
		}
		g.Go(func() error {
			a := c.api()
			a.URL = scheme + "://" + n.REST
			if a.HTTP.Timeout = nodeLimit; !n.Alive {
				a.HTTP.Timeout = 2 * time.Second // it may run all the same, behind an address that is wrong
			}
			e := examined{id: n.ID, rest: n.REST}
			if e.told, e.err = a.Condition(ctx); e.err == nil {
				e.ahead = -time.Since(time.UnixMilli(e.told.AtUnixMS))
			}
			all[i] = e
			return nil
		})
	}
	_ = g.Wait()
	var list []examined
	away := map[string]bool{}
	for i, e := range all {
		switch {
		case e.id == "":
		case e.err != nil && !k.Nodes[i].Alive:
			away[e.id] = true
		default:
			list = append(list, e)
		}
	}
	return judgeNodes(list, away)
}

// judgeNodes looks for nodes whose machine, network or clock does harm. That nobody reaches those that are gone is no news.
func judgeNodes(nodes []examined, gone map[string]bool) (list []finding) {
	var first, last *examined
	for i, n := range nodes {
		part := "node " + n.id
		if fault.KindOf(n.err) == fault.Invalid {
			list = append(list, finding{
				minor, part, "The node was not examined: " + n.err.Error(), "Run doctor with a role for the whole cluster.",
			})
			continue
		}
		if n.err != nil {
			list = append(list, finding{minor, part, "This machine cannot reach the node's REST API: " + n.err.Error(), "Set rest-advertise to an address that clients can reach, or open its port."})
			continue
		}
		if n.told.Node != "" && n.told.Node != n.id {
			list = append(list, finding{
				severe, part,
				fmt.Sprintf("From this machine, the node's REST address %s leads to node %s.", n.rest, n.told.Node),
				advertised("rest-advertise", n.id, n.rest),
			})
			continue
		}
		d := n.told.Disk
		const away = "Free space, or move --data to a larger disk."
		switch {
		case d.Error != "":
			list = append(list, finding{severe, part, "The node cannot write to its data directory: " + d.Error, "Repair the disk, or fix the directory's owner and permissions."})
		case d.FreeBytes < diskFull:
			list = append(list, finding{
				severe, part, fmt.Sprintf("Only %d MB are free for the node's data.", d.FreeBytes>>20),
				away,
			})
		case d.FreeBytes < diskLow:
			list = append(list, finding{
				minor, part, fmt.Sprintf("Only %d MB are free for the node's data.", d.FreeBytes>>20),
				away,
			})
		}
		if d.SyncMS >= syncSlow.Milliseconds() {
			list = append(list, finding{minor, part, fmt.Sprintf("A small write to the node's disk takes %d ms. With such a slow disk, a leader can lose its leadership.", d.SyncMS), "Use a faster or a separate disk for --data."})
		}
		for _, x := range n.told.Exposed {
			list = append(list, finding{minor, part, x.Message, x.Fix})
		}
		for _, p := range n.told.Peers {
			if gone[p.ID] {
				continue
			}
			if p.Error != "" {
				list = append(list, finding{
					severe, part,
					fmt.Sprintf("The node cannot reach the REST API of node %s at %s: %s", p.ID, p.REST, p.Error),
					advertised("rest-advertise", p.ID, p.REST),
				})
			}
			if p.ClusterError != "" {
				list = append(list, finding{
					severe, part,
					fmt.Sprintf("The node cannot reach node %s at its cluster address, %s: %s", p.ID, p.Cluster, p.ClusterError),
					advertised("cluster-advertise", p.ID, p.Cluster),
				})
			}
		}
		if first == nil || n.ahead < first.ahead {
			first = &nodes[i]
		}
		if last == nil || n.ahead > last.ahead {
			last = &nodes[i]
		}
	}
	if first != nil && last.ahead-first.ahead >= clocksWide {
		list = append(list, finding{
			minor, "clocks", fmt.Sprintf("The clock of %s is %v ahead of that of %s, so times in logs and events are misleading.", last.id, (last.ahead - first.ahead).Round(time.Millisecond), first.id),
			"Synchronise the clocks of all nodes with NTP (chrony).",
		})
	}
	return list
}

// advertised is what to do about an address that others do not reach.
func advertised(key, id, addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && (host == "localhost" || ip != nil && (ip.IsLoopback() || ip.IsUnspecified())) {
		return fmt.Sprintf("%s points to the local machine on every node: set %s of %s to a name or address that the other machines can reach.", host, key, id)
	}
	return fmt.Sprintf("Open the port between the nodes, or set %s of %s to an address that the others can reach.", key, id)
}

// tryTransaction writes a record in a transaction and reads it back, in a topic that it makes and deletes.
func tryTransaction(ctx context.Context, k kafka.Config, a *kafka.Admin) (err error) {
	name := k.Names.Prefixed(fmt.Sprintf("millrace-doctor-%d", time.Now().UnixNano()))
	if err := a.EnsureTopic(ctx, name, kafka.TopicConfig{Partitions: 1}); err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		err = errors.Join(err, a.DeleteTopic(ctx, name))
	}()
	p, err := kafka.NewProducer(ctx, k, name, kafka.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Send(ctx, []kafka.Message{{Topic: name, Value: []byte("trial")}}); err != nil {
		return err
	}
	if err := p.Commit(ctx); err != nil {
		return err
	}
	n := 0
	if err := kafka.ReadToEnd(ctx, k, a, name, nil, func(kafka.Fetched) error { n++; return nil }); err != nil {
		return err
	}
	if n != 1 {
		return fmt.Errorf("a test transaction committed one record, but a consumer reads %d", n)
	}
	return nil
}
