package clusterv1

import (
	"cmp"
	"maps"
	"strconv"
	"strings"
)

// Release bac1e0d2 reports gaps, missed deletes and markers as entries of Progress.Detail and
// StreamProgress.Synced. Only this file knows that form. Workers still write it, for a leader of that
// release and for REST clients.
const (
	gapDetail = "log_gap"
	// gapSinksDetail has a list, or allSinks. It is absent after a lost log.
	gapSinksDetail = "log_gap_sinks"
	allSinks       = "*"
	// missedDeletesPrefix precedes schema.table.
	missedDeletesPrefix = "deletes.missed."
	// The suffixes follow a source's name. The second key exists only while a token lacks its check.
	overtakingSuffix = " (changes wait)"
	checkedSuffix    = " (target checked)"
)

// AddLegacyDetail replaces Detail by a copy that repeats Gap and MissedDeletes.
func (x *Progress) AddLegacyDetail() {
	if x.Gap == nil && len(x.MissedDeletes) == 0 {
		return
	}
	detail := map[string]string{}
	maps.Copy(detail, x.Detail)
	if g := x.Gap; g != nil {
		detail[gapDetail] = g.Id
		if !g.LostLog {
			detail[gapSinksDetail] = cmp.Or(strings.Join(g.Sinks, ","), allSinks)
		}
	}
	for table, number := range x.MissedDeletes {
		detail[missedDeletesPrefix+table] = strconv.FormatInt(number, 10)
	}
	x.Detail = detail
}

// AddLegacySynced repeats Markers in Synced.
func (x *StreamProgress) AddLegacySynced() {
	x.Synced = map[string]int64{}
	for source, m := range x.Markers {
		x.Synced[source] = m.Passed
		if m.Overtaking > 0 {
			x.Synced[source+overtakingSuffix] = m.Overtaking
		}
		if m.Checked < m.Passed {
			x.Synced[source+checkedSuffix] = m.Checked
		}
	}
}

// ReadGap returns the gap in a report of any release, or nil.
func (x *Progress) ReadGap() *Gap {
	id := x.GetDetail()[gapDetail]
	if x.GetGap() != nil || id == "" {
		return x.GetGap()
	}
	sinks := x.Detail[gapSinksDetail]
	g := &Gap{Id: id, LostLog: sinks == ""}
	if sinks != "" && sinks != allSinks {
		g.Sinks = strings.Split(sinks, ",")
	}
	return g
}

// ReadMissedDeletes returns the missed deletes in a report of any release.
func (x *Progress) ReadMissedDeletes() map[string]int64 {
	if len(x.GetMissedDeletes()) > 0 {
		return x.MissedDeletes
	}
	missed := map[string]int64{}
	for key, text := range x.GetDetail() {
		if table, ok := strings.CutPrefix(key, missedDeletesPrefix); ok {
			missed[table], _ = strconv.ParseInt(text, 10, 64) // the number is only a hint
		}
	}
	return missed
}

// ReadMarkers returns the markers in a report of any release.
func (x *StreamProgress) ReadMarkers() map[string]*Marker {
	if len(x.GetMarkers()) > 0 {
		return x.Markers
	}
	markers := map[string]*Marker{}
	for source, token := range x.GetSynced() {
		if strings.HasSuffix(source, overtakingSuffix) || strings.HasSuffix(source, checkedSuffix) {
			continue
		}
		m := &Marker{Passed: token, Checked: token, Overtaking: x.Synced[source+overtakingSuffix]}
		if checked, isBehind := x.Synced[source+checkedSuffix]; isBehind {
			m.Checked = min(checked, token)
		}
		markers[source] = m
	}
	return markers
}
