package oraclecdc

import "time"

// redoGate decides whether a poll starts LogMiner, which costs at least seven statements and a scan
// of the current log file. It compares the server's redo counters, because the SCN also grows in
// an idle database. A wrong decision only delays changes: the position moves only with mined rows.
type redoGate struct {
	counters string
	// isSettled means that two sessions have followed the last change of the counters. The first
	// may have begun while the server still wrote the counted redo.
	isSettled bool
	mined     time.Time
}

// mineEvery is the longest time for which equal counters replace a session of LogMiner.
const mineEvery = 10 * time.Second

// admit reports whether a session is due, and then counts it as done. Empty counters are unknown.
func (g *redoGate) admit(now time.Time, counters string) bool {
	isSame := counters != "" && counters == g.counters
	if isSame && g.isSettled && now.Sub(g.mined) < mineEvery {
		return false
	}
	*g = redoGate{counters: counters, isSettled: isSame, mined: now}
	return true
}
