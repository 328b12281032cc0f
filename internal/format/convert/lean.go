package convert

// Lean lets the decoder leave out the keys of Canal messages, as connectors.Plugin.Lean allows. It still checks them.
func (d *Decoder) Lean() {
	d.lean = d.s.value == CanalJSON && d.coders[keyPrefix] == nil && !d.s.keyJSON.schemas &&
		(d.s.key == JSON || d.s.key == CanalJSON)
}
