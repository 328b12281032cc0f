package control

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// DifferencesBytesMax limits the keys of all Differences of a pipeline, because one signal may
// carry them all (I8).
const DifferencesBytesMax = 512 << 10

// Differences has the keys of the rows in which a copy has differed after a lost log. Targets of
// events have missed changes of the same rows. Later releases read its JSON: only add fields.
type Differences struct {
	// Columns are those of the key. Extra has the keys that the source lacked, and Others the rest.
	Columns []string   `json:"columns,omitempty"`
	Extra   [][][]byte `json:"extra,omitempty"`
	Others  [][][]byte `json:"others,omitempty"`
	// IsPartial means that rows have differed whose keys are not listed.
	IsPartial bool `json:"partial,omitempty"`
	// ProvenGap is the latest gap after which a complete comparison has found the copy equal.
	ProvenGap string `json:"proven_gap,omitempty"`
}

// After returns the differences after a transition of their copy. room is the number of bytes that
// further keys may take.
func (d Differences) After(t Transition, room int) Differences {
	if t.Before.Cause != LostLog {
		return d
	}
	// A reload corrects rows that no comparison has named, and a comparison passes over kept rows.
	isReloaded := t.Reloaded || t.After.Loads.ReloadedUnixMS != t.Before.Loads.ReloadedUnixMS
	d.IsPartial = d.IsPartial || isReloaded || t.After.Kept != Kept{}
	switch o := t.Outcome; {
	case o == nil:
	case o.Verdict == Different:
		d = d.with(o.Keys, room)
	case o.Verdict == Equal && o.Complete && !o.Narrowed && t.After.Cause == "":
		d.ProvenGap = t.Before.Gap
	}
	return d
}

// with adds the keys of a comparison, which may be nil.
func (d Differences) with(found *connectors.RepairRequest, room int) Differences {
	if found == nil || d.Columns != nil && !slices.Equal(d.Columns, found.Columns) {
		d.IsPartial = true
		return d
	}
	// A copy that waits for a confirmation is compared again and again.
	add := func(known, keys [][][]byte) [][][]byte {
		seen := map[string]bool{}
		for _, key := range slices.Concat(d.Extra, known) {
			seen[encodeKey(key)] = true
		}
		known = slices.Clone(known)
		for _, key := range keys {
			text := encodeKey(key)
			if seen[text] {
				continue
			}
			if room -= len(text); room < 0 {
				d.IsPartial = true
				break
			}
			known = append(known, key)
		}
		return known
	}
	// Deletes come first, because a reload of the whole table cannot replace them.
	d.Columns, d.Extra = found.Columns, add(d.Extra, found.Keys[:found.Deletes])
	d.Others = add(d.Others, found.Keys[found.Deletes:])
	return d
}

func encodeKey(key [][]byte) string {
	text, _ := json.Marshal(key) // bytes always encode
	return string(text)
}

// Replacement has the rows that a feed gets for the answer SendMissed.
type Replacement struct {
	// Rows names rows by their keys, or is nil.
	Rows *connectors.RepairRequest
	// IsWhole means that the feed gets all rows of the table. Rows then has only the known deletes.
	IsWhole bool
}

// ReplacementFor chooses the rows for a feed's question, from the differences of all copies.
func ReplacementFor(feed ID, m Missed, all map[ID]Differences) Replacement {
	best := Replacement{IsWhole: true}
	for _, id := range slices.SortedFunc(maps.Keys(all), ID.Compare) {
		d := all[id]
		if id.Source != feed.Source || id.Table != feed.Table {
			continue
		}
		if m.Gap != "" && d.ProvenGap == m.Gap && !d.IsPartial {
			return Replacement{Rows: d.request(feed.Table, d.Others)}
		}
		if best.Rows == nil {
			best.Rows = d.request(feed.Table, nil)
		}
	}
	return best
}

// request returns the extra rows and some others, or nil if there are none.
func (d Differences) request(table string, others [][][]byte) *connectors.RepairRequest {
	isExtra := map[string]bool{}
	for _, key := range d.Extra {
		isExtra[encodeKey(key)] = true
	}
	others = slices.DeleteFunc(slices.Clone(others), func(key [][]byte) bool { return isExtra[encodeKey(key)] })
	keys := slices.Concat(d.Extra, others)
	if len(keys) == 0 {
		return nil
	}
	return &connectors.RepairRequest{Table: table, Columns: d.Columns, Keys: keys, Deletes: len(d.Extra)}
}
