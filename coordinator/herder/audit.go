package herder

import (
	"encoding/json"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Audit returns how a connector's topics compare with its ledger, as far as the worker that holds its planning half has got.
func (sr *StatusReader) Audit(name string) (*api.Audit, error) {
	c, err := sr.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	out := &api.Audit{Name: name, Verified: []api.Verified{}, Differences: []api.Difference{}}
	if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok {
		v, _ := config.Full(p).Parse(c.Config)
		out.Ledger = config.KeepsLedger(p, v)
	}
	if m := sr.cluster.units(c)[state.PlanningHalf].s.GetAudit(); m != nil {
		out.AtUnixMS, out.Batches, out.Records, out.Missing, out.Extra, out.Changed = m.AtUnixMs, m.Batches, m.Records, m.Missing, m.Extra, m.Changed
		out.Expired, out.Uncovered, out.Pending, out.Skipped, out.Error = m.Expired, m.Uncovered, m.Pending, m.Skipped, m.Error
		for _, v := range m.Verified {
			out.Verified = append(out.Verified, api.Verified{Connector: name, Task: v.Task, CommittedUnixMS: v.CommittedUnixMs, Position: json.RawMessage(v.Position)})
		}
		for _, d := range m.Differences {
			out.Differences = append(out.Differences, api.Difference{
				Kind: d.Kind, Topic: d.Topic, Partition: d.Partition, FromOffset: d.FromOffset, ToOffset: d.ToOffset, Records: d.Records, Detail: d.Detail,
			})
		}
	}
	out.Summarize()
	return out, nil
}

// verdict condenses an audit to the fields Ledger and VerifiedUnixMS of api.Brief. A nil audit has not run yet.
func verdict(a *clusterv1.Audit) (result string, verifiedMS int64) {
	for i, v := range a.GetVerified() {
		// While batches wait, only the slowest task counts. Otherwise a task with an older commit is just idle.
		if i == 0 || (v.CommittedUnixMs < verifiedMS) == (a.Pending > 0) {
			verifiedMS = v.CommittedUnixMs
		}
	}
	switch {
	case a.GetMissing()+a.GetExtra()+a.GetChanged() > 0:
		return "differs", verifiedMS
	case a.GetError() != "":
		return "failed", verifiedMS
	case len(a.GetSkipped()) > 0 || a.GetUncovered()+a.GetExpired() > 0:
		return "partly", verifiedMS
	case verifiedMS == 0:
		return "waiting", 0
	}
	return "verified", verifiedMS
}

// audited caches which connectors have an audit, so that an overview does not parse every config every second.
type audited struct {
	mu   sync.Mutex // guards: last
	last map[*state.Connector]bool
}

// of reports for each connector whether workers compare its topics with the ledger. Nobody may change the result.
func (a *audited) of(all []*state.Connector) map[*state.Connector]bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := make(map[*state.Connector]bool, len(all))
	for _, c := range all {
		has, known := a.last[c]
		if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); !known && ok && p.Kind != connectors.KindSink {
			v, _ := config.Full(p).Parse(c.Config)
			has = config.KeepsLedger(p, v) && v.Duration(config.AuditInterval) > 0
		}
		now[c] = has
	}
	a.last = now
	return now
}

// protocolOf names the transaction protocol of a task's producer.
func protocolOf(n int32) string {
	switch n {
	case 1:
		return "1"
	case 2:
		return "2"
	}
	return "none"
}
