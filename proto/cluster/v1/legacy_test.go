package clusterv1

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestFactsOfEarlierRelease(t *testing.T) {
	for name, c := range map[string]struct{ typed, legacy *Progress }{
		"lost log": {&Progress{Gap: &Gap{Id: "g", LostLog: true}}, &Progress{Detail: map[string]string{"log_gap": "g"}}},
		"repair of all": {
			&Progress{Gap: &Gap{Id: "g"}}, &Progress{Detail: map[string]string{"log_gap": "g", "log_gap_sinks": "*"}},
		},
		"repair of some": {
			&Progress{Gap: &Gap{Id: "g", Sinks: []string{"a", "b"}}},
			&Progress{Detail: map[string]string{"log_gap": "g", "log_gap_sinks": "a,b"}},
		},
		"missed deletes": {
			&Progress{MissedDeletes: map[string]int64{"s.t": 3}},
			&Progress{Detail: map[string]string{"deletes.missed.s.t": "3"}},
		},
	} {
		read := &Progress{Gap: c.legacy.ReadGap(), MissedDeletes: c.legacy.ReadMissedDeletes()}
		if !proto.Equal(read, c.typed) {
			t.Errorf("%s: read %v, want %v", name, read, c.typed)
		}
		c.typed.AddLegacyDetail()
		if !proto.Equal(&Progress{Detail: c.typed.Detail}, c.legacy) {
			t.Errorf("%s: wrote %v, want %v", name, c.typed.Detail, c.legacy)
		}
	}
}

func TestMarkersOfEarlierRelease(t *testing.T) {
	legacy := &StreamProgress{Synced: map[string]int64{"a": 7, "b": 9, "b (changes wait)": 8, "b (target checked)": 0}}
	typed := &StreamProgress{Markers: map[string]*Marker{"a": {Passed: 7, Checked: 7}, "b": {Passed: 9, Overtaking: 8}}}
	if read := (&StreamProgress{Markers: legacy.ReadMarkers()}); !proto.Equal(read, typed) {
		t.Errorf("read %v, want %v", read, typed)
	}
	typed.AddLegacySynced()
	if !proto.Equal(&StreamProgress{Synced: typed.Synced}, legacy) {
		t.Errorf("wrote %v, want %v", typed.Synced, legacy)
	}
}
