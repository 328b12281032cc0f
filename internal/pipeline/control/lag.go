package control

import "time"

const (
	// backlogLag is the lag from which a stream has a backlog.
	backlogLag = 2 * time.Second
	// resumeTime is how long a resumed stream counts as lagging. Its tasks have not measured a lag yet.
	resumeTime = 3 * time.Second
	// A load counts as lag if it writes loadRows within loadTime. A slower one leaves room for other work.
	loadRows, loadTime = 1000, 5 * time.Second
	// Background work waits for View.Every, within these bounds. An open scan of a search index
	// expires after five minutes.
	shortestPatience, longestPatience = time.Minute, 4 * time.Minute
)

// streamLag decides whether background work waits for a stream.
type streamLag struct {
	lags bool
	lag  time.Duration
	// waited grows while the stream lags, and shrinks while it does not. So short breaks in a lasting
	// lag do not renew the patience.
	waited, patience time.Duration

	updated time.Time
	// busyUntil is the end of the lag that a resume or a load implies.
	busyUntil    time.Time
	runs, hasRun bool
	rowsLoaded   int64
}

func (l streamLag) next(s Stream, every time.Duration, now time.Time) streamLag {
	l.patience = min(max(every, shortestPatience), longestPatience)
	if elapsed := min(now.Sub(l.updated), l.patience); l.lags {
		l.waited = min(l.waited+elapsed, l.patience)
	} else {
		l.waited = max(l.waited-elapsed, 0)
	}
	var rows int64
	for _, t := range s.Tables {
		if t.State.isLoading() {
			rows += t.RowsLoaded
		}
	}
	switch {
	case s.Running && !l.runs && l.hasRun:
		l.busyUntil = now.Add(resumeTime)
	case rows == 0 && l.rowsLoaded > 0:
		l.busyUntil = now
	case rows/loadRows != l.rowsLoaded/loadRows:
		l.busyUntil = now.Add(loadTime)
	}
	l.lag = s.Lag
	l.lags = s.Running && (s.Lag >= backlogLag || now.Before(l.busyUntil))
	l.updated, l.rowsLoaded, l.runs, l.hasRun = now, rows, s.Running, l.hasRun || s.Running
	return l
}

func (l streamLag) yields() bool { return l.lags && l.waited < l.patience }

func (p *Pipeline) followLags(now time.Time) {
	lags := make(map[ID]streamLag, len(p.streams))
	for id, s := range p.streams {
		lags[id] = p.lags[id].next(*s, p.view.Every, now)
	}
	p.lags = lags
}

func (p *Pipeline) lagOf(id ID) streamLag { return p.lags[ID{Source: id.Source, Target: id.Target}] }

// Yields reports whether background work on a copy waits, because its stream has a backlog, loads
// or has just resumed. It turns false if the lag lasts, so that such a stream is still checked.
func (p *Pipeline) Yields(id ID) bool { return p.lagOf(id).yields() }

// Lags reports whether a copy's stream is behind, also after background work has stopped waiting.
func (p *Pipeline) Lags(id ID) bool { return p.lagOf(id).lags }

// allYield reports whether no stream is free for background work.
func (p *Pipeline) allYield() bool {
	for _, l := range p.lags {
		if l.runs && !l.yields() {
			return false
		}
	}
	return true
}
