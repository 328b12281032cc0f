package herder

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/workload"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// tableProgress returns the tables of a sink's task. A table that is not held has the task's lag.
func tableProgress(p *clusterv1.Progress) (tables []api.TableProgress) {
	now := time.Now().UnixMilli()
	taskLag := workload.LagOf(p, time.Now()).OtherTablesMS
	tables = slices.Grow(tables, len(p.GetStreams().GetTables()))
	for _, t := range p.GetStreams().GetTables() {
		lag := taskLag
		if t.HeldSinceUnixMs > 0 {
			lag = max(0, now-t.HeldSinceUnixMs)
		}
		tables = append(tables, api.TableProgress{
			Source: t.Source, Table: t.Table, State: api.TableState(t.State), Cause: t.Cause,
			RowsLoaded: t.RowsLoaded, Changes: t.Changes, LagMS: lag, ReloadedUnixMS: t.ReloadedUnixMs,
			WaitingSinceUnixMS: t.HeldSinceUnixMs,
		})
	}
	return tables
}

// markedTables returns the tables of a source's task by their marks.
func markedTables(p *clusterv1.Progress) map[string][]string {
	if len(p.GetMarkedTables()) == 0 {
		return nil
	}
	marked := map[string][]string{}
	for mark, list := range p.MarkedTables {
		marked[mark] = list.GetNames()
	}
	return marked
}

func markersOf(p *clusterv1.Progress) map[string]api.Marker {
	markers := map[string]api.Marker{}
	for source, m := range p.GetStreams().GetMarkers() {
		markers[source] = api.Marker{
			Passed: m.GetPassed(), Overtaking: m.GetOvertaking(), Checked: m.GetChecked(), Order: m.GetOrder(),
			Gap: m.GetGap(),
		}
	}
	return markers
}

func gapOf(p *clusterv1.Progress) *api.Gap {
	g := p.GetGap()
	if g == nil {
		return nil
	}
	return &api.Gap{ID: g.Id, LostLog: g.LostLog, Sinks: g.Sinks}
}
