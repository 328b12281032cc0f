package herder

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/workload"
)

const (
	// historyStep is the time between two points of a connector's history.
	historyStep = 10 * time.Second
	// historyPoints is how many are kept: an hour. A connector costs about 5 kB.
	historyPoints = 360
)

// moment is a point of a history. Lags are -1 when not known.
type moment struct {
	at             int64 // Unix ms
	rate           float32
	records, delay float32
}

// history has the rates and lags of the last hour while this node leads.
type history struct {
	mu         sync.Mutex // guards: connectors
	connectors map[string][]moment
}

// LoadHistory samples the rates and lags of connectors and the calls of functions. It derives the
// wanted number of workers from them.
type LoadHistory struct {
	cluster clusterView

	history         history
	functionHistory functionHistory
}

// keepHistory adds a point for each connector in every step. It returns when ctx ends.
func (lh *LoadHistory) keepHistory(ctx context.Context) {
	tick := time.NewTicker(historyStep)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			lh.sample(now)
			lh.sampleFunctions(now)
		}
	}
}

// sample adds a point for each connector that reports here. On nodes that do not lead none does, and their old points
// go.
func (lh *LoadHistory) sample(now time.Time) {
	fresh := map[string]moment{}
	var all []*state.Connector
	lh.cluster.View(func(s *state.State) { all = s.Connectors() })
	for _, c := range all {
		sum, reports := api.Moment{LagRecords: -1, LagMS: -1}, false
		for _, s := range lh.cluster.Statuses(c.Name) {
			if p := s.GetProgress(); p != nil && s.Unit.Task != state.PlanningHalf {
				lag := workload.LagOf(p, now)
				add(&sum, p.RecordsPerSecond, lag.Records, lag.MS)
				reports = true
			}
		}
		if reports {
			fresh[c.Name] = moment{now.UnixMilli(), float32(sum.RecordsPerSecond), float32(sum.LagRecords), float32(sum.LagMS)}
		}
	}
	lh.history.add(fresh, now.Add(-historyPoints*historyStep).UnixMilli())
}

// add adds points and forgets those from before oldest.
func (x *history) add(fresh map[string]moment, oldest int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.connectors == nil {
		x.connectors = map[string][]moment{}
	}
	for name, m := range fresh {
		x.connectors[name] = append(x.connectors[name], m)
	}
	for name, list := range x.connectors {
		old := 0
		for old < len(list) && list[old].at < oldest {
			old++
		}
		if old == len(list) {
			delete(x.connectors, name)
		} else if old > 0 {
			x.connectors[name] = slices.Delete(list, 0, old)
		}
	}
}

// latest returns the time of a connector's newest point in Unix ms, or 0.
func (x *history) latest(name string) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if list := x.connectors[name]; len(list) > 0 {
		return list[len(list)-1].at
	}
	return 0
}

// History returns a connector's rates and lags of the last hour, as far back as this node leads.
func (lh *LoadHistory) History(name string) (*api.History, error) {
	if _, err := lh.cluster.connector(name); err != nil {
		return nil, err
	}
	out := &api.History{Name: name, StepMS: historyStep.Milliseconds(), Points: []api.Moment{}}
	lh.history.mu.Lock()
	defer lh.history.mu.Unlock()
	for _, m := range lh.history.connectors[name] {
		out.Points = append(out.Points, api.Moment{
			AtUnixMS: m.at, RecordsPerSecond: round2(float64(m.rate)), LagRecords: int64(m.records), LagMS: int64(m.delay),
		})
	}
	return out, nil
}
