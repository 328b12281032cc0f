package control

import "time"

const (
	// stallTime is how long a target's loads may stand still before their tables are compared anyway.
	stallTime = 2 * time.Minute
	// loadPatience is how long routine comparisons wait for the next table of a first load.
	loadPatience = 30 * time.Second
)

// loadWatch follows the loads of each target as a whole, because one table may wait for its turn.
// Comparisons wait for a load, so nothing else would find a copy whose load never ends.
type loadWatch struct {
	progress map[string]loadProgress
	// stalled and advances have Facts.LoadStalled and Facts.LoadAdvances of each target.
	stalled, advances map[string]bool
}

type loadProgress struct {
	tables, firstLoads int
	rows               int64
	halted             bool
	// moved is the time of the last change of any count, and finished that of firstLoads.
	moved, finished time.Time
}

func (w *loadWatch) update(v View, now time.Time) {
	present := map[string]loadProgress{}
	for _, s := range v.Streams {
		p := present[s.Target]
		p.halted = p.halted || !s.Running
		for _, t := range s.Tables {
			if t.State.isLoading() {
				p.halted = p.halted || t.Queued
				p.tables, p.rows = p.tables+1, p.rows+t.RowsLoaded
			}
			if t.State == TableLoading {
				p.firstLoads++
			}
		}
		present[s.Target] = p
	}
	w.stalled, w.advances = map[string]bool{}, map[string]bool{}
	for target, p := range present {
		before := w.progress[target]
		p.moved, p.finished = before.moved, before.finished
		if p.halted || p.tables != before.tables || p.rows != before.rows {
			p.moved = now
		}
		if p.firstLoads != before.firstLoads {
			p.finished = now
		}
		w.stalled[target] = p.tables > 0 && now.Sub(p.moved) >= stallTime
		w.advances[target] = p.firstLoads > 0 && now.Sub(p.finished) < min(v.Every, loadPatience)
		present[target] = p
	}
	w.progress = present
}
