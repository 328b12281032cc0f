package upgrade

import "encoding/json"

// format is the version of the pipelines that this release stores.
const format = 7

// Stamp is the part of a stored pipeline's JSON that tells its format.
type Stamp struct {
	// Format is 0 up to release 0.6.
	Format int `json:"format,omitempty"`
	// Heals is false if release 0.3 has created the pipeline. This release sets it too, because a leader
	// of release 0.6 would otherwise turn off the pipeline's repairs.
	Heals bool `json:"heals,omitempty"`
}

// CurrentStamp returns the Stamp of each pipeline that this release stores.
func CurrentStamp() Stamp { return Stamp{Format: format, Heals: true} }

// NeedsConversion reports whether the JSON of a stored pipeline has an earlier format. Damaged JSON
// stays as it is.
func NeedsConversion(record string) bool {
	return json.Valid([]byte(record)) && readRecord(record).Format < format
}

// formerRecord has the fields of a stored pipeline's JSON that only this package reads.
type formerRecord struct {
	Stamp
	Feeds map[string]struct {
		// RemovedMS is the last edit that has removed a table, up to release 0.5.
		RemovedMS int64 `json:"removed_ms"`
	} `json:"feeds"`
}

func readRecord(record string) (r formerRecord) {
	_ = json.Unmarshal([]byte(record), &r) // a field of another type keeps its zero value
	return r
}
