package parked

import (
	"encoding/json"
	"slices"
	"time"
)

const discardsDetail = "discarded"

// Discard sums up the changes of a table that a task has discarded at a user's request.
type Discard struct {
	Table   string `json:"table"`
	Changes int    `json:"changes"`
	// Last names the latest row or transaction, and LastUS is the time of its discard.
	Last   string `json:"last"`
	LastUS int64  `json:"last_us"`
}

// Discards has one entry for each table.
type Discards []Discard

// Add counts further changes of a table.
func (all *Discards) Add(table, last string, changes int, now time.Time) {
	at := slices.IndexFunc(*all, func(d Discard) bool { return d.Table == table })
	if at < 0 {
		at, *all = len(*all), append(*all, Discard{Table: table})
	}
	d := &(*all)[at]
	d.Changes, d.Last, d.LastUS = d.Changes+changes, last, now.UnixMicro()
}

// Report adds the discards to a task's details.
func (all *Discards) Report(details map[string]string) {
	if len(*all) > 0 {
		text, _ := json.Marshal(all) // it has only text and numbers
		details[discardsDetail] = string(text)
	}
}

// ReadDiscards returns the discards in a task's details.
func ReadDiscards(details map[string]string) (all Discards) {
	if text := details[discardsDetail]; text == "" || json.Unmarshal([]byte(text), &all) != nil {
		return nil
	}
	return all
}
