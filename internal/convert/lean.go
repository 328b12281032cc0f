package convert

import (
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// Lean lets the decoder leave out of Canal messages what connectors.Plugin.Lean names. It still checks those parts.
func (d *Decoder) Lean() {
	d.lean = d.s.value == CanalJSON && d.coders[keyPrefix] == nil && !d.s.keyJSON.schemas &&
		(d.s.key == JSON || d.s.key == CanalJSON)
}

// keepsKey passes over the old values of one row if they are valid, and none is of the table's key.
func (d *Decoder) keepsKey(t *record.Table, old *scanner) bool {
	d.old = slices.Grow(d.old[:0], len(t.Columns))[:len(t.Columns)]
	defer clear(d.old) // they point into the message
	from := old.at
	changed := func(at int) bool { return d.old[at].Kind != record.KindAbsent }
	if t.HasKey() && d.fastRow(t, old, d.old) && old.more(']') && !slices.ContainsFunc(t.Key, changed) {
		return true
	}
	old.at = from
	return false
}
