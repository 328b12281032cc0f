package node

import (
	"runtime"
	"slices"

	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

var (
	metricBuild = obs.Gauge("millrace_build_info", "Always 1; the labels show the version.", "version",
		"commit", "go")
	metricReady    = obs.Gauge("millrace_node_ready", "1 while the node is ready, as /millrace/v1/ready reports.")
	metricDraining = obs.Gauge("millrace_node_draining", "1 after the node has received a signal to stop.")
	metricCertEnd  = obs.Gauge("millrace_tls_certificate_expiry_timestamp_seconds",
		"Expiry time of the node's certificates, by purpose.", "use")
	metricReloads    = obs.Counter("millrace_tls_reloads_total", "Attempts to load changed certificate files: successful (ok) or failed (error).", "use", "result")
	metricBroker     = obs.Gauge("millrace_embedded_broker_up", "1 on the node that has the embedded broker.")
	metricBrokerSize = obs.Gauge("millrace_embedded_broker_data_bytes", "Size of all files of the embedded broker.")
)

// collect gives the metrics of all that the node has.
func (n *node) collect(emit obs.Emit) {
	emit(metricBuild, 1, n.version, n.commit, runtime.Version())
	_, ok := n.ready()
	emit(metricReady, obs.Bool(ok))
	emit(metricDraining, obs.Bool(n.draining.Load()))
	for use, s := range map[string]*tlsfile.Source{"cluster": n.tls.cluster, "rest": n.tls.rest, "kafka": n.tls.kafka} {
		if s == nil {
			continue
		}
		if end := s.Expires(); !end.IsZero() {
			emit(metricCertEnd, float64(end.Unix()), use)
		}
		good, bad := s.Reloads()
		emit(metricReloads, float64(good), use, "ok")
		emit(metricReloads, float64(bad), use, "error")
	}
	if n.embedded != nil {
		emit(metricBroker, 1)
		emit(metricBrokerSize, float64(n.embedded.DataBytes()))
	}
	if n.coord != nil {
		n.coord.Collect(emit)
		if l, ok := n.coord.Leader(); ok && l.Self {
			n.herder.Dashboard.Collect(emit)
		}
	}
	if w := n.worker.Load(); w != nil {
		w.Collect(emit)
	}
}

// ready says whether the node does its part in the cluster, and if not, why.
func (n *node) ready() (why string, ok bool) {
	if n.draining.Load() {
		return "The node is stopping.", false
	}
	if n.coord != nil {
		if why := n.coord.Fault(); why != "" {
			return "This node cannot store the cluster's state: " + why, false
		}
		if _, ok := n.coord.Leader(); !ok {
			return "No leader is known.", false
		}
	}
	if !slices.Contains(n.v.List(config.NodeRoles), "worker") {
		return "", true
	}
	w := n.worker.Load()
	if w == nil {
		return "The worker is starting.", false
	}
	return w.Ready()
}
