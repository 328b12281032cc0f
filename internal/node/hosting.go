package node

import (
	"net"
	"slices"
	"sync"

	"github.com/millrace/millrace/coordinator/raftnode"
	"github.com/millrace/millrace/internal/config"
)

// listenForInstances returns the listener on which the worker hosts instances of functions. It is
// nil if no port can be opened, because tasks need none.
func (n *node) listenForInstances() (l net.Listener, stop func()) {
	if n.coord != nil {
		return n.coord.Instances(), func() {}
	}
	for _, port := range n.workerPorts() {
		port.TLS, port.Logger = n.tls.cluster, n.log.With("component", "worker")
		mux, err := raftnode.Listen(port)
		if err != nil {
			n.log.Warn("cannot use an address for the instances of functions", "err", err)
			continue
		}
		_ = mux.GRPC().Close()
		var serving sync.WaitGroup
		serving.Go(func() { _ = mux.Serve() })
		n.log.Info("this worker hosts instances of functions", "cluster", mux.Advertised())
		return mux.Instances(), func() { _ = mux.Close(); serving.Wait() }
	}
	return nil, func() {}
}

// workerPorts returns the addresses that a node without a coordinator tries. It leaves the default
// port, and one that it joins, to a coordinator on the same machine.
func (n *node) workerPorts() []raftnode.Port {
	given := raftnode.Port{Addr: n.v.String(config.NodeCluster), Advertise: n.v.String(config.NodeClusterAdvert)}
	if !n.v.IsSet(config.NodeCluster) {
		return []raftnode.Port{{Addr: onFreePort(n.v.String(config.NodeREST)), Advertise: onFreePort(n.restAddr())}}
	}
	free := raftnode.Port{Addr: onFreePort(given.Addr), Advertise: onFreePort(given.Advertise)}
	if join := n.v.List(config.NodeJoin); slices.Contains(join, given.Addr) || slices.Contains(join, given.Advertise) {
		return []raftnode.Port{free}
	}
	return []raftnode.Port{given, free}
}

// onFreePort replaces the port of an address with 0. An address without a port stays as it is.
func onFreePort(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	return net.JoinHostPort(host, "0")
}
