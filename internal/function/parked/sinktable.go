package parked

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// PartBits is the room for the part in a packed place of a hold's settled rows.
const PartBits = 16

// SinkTable has the parts of a sink's note of a table that say which changes the sink has left out.
type SinkTable struct {
	// Joined follows the first event that the sink has read, and Loaded the end of the first load.
	Joined int64 `json:"joined"`
	Loaded int64 `json:"loaded"`
	// Foreign has the offsets of the reloads for other sinks. To is 0 while one runs.
	Foreign []struct{ From, To int64 } `json:"foreign"`
	Holds   []Hold                     `json:"holds"`
}

// Hold is a range of a table's changes that a sink has taken out of its normal reading.
type Hold struct {
	Closed bool `json:"closed"`
	// Next is the first offset that waits. Failed is that of the message with the error Cause.
	Next    int64             `json:"next"`
	Failed  int64             `json:"failed"`
	Cause   string            `json:"cause"`
	Code    connectors.Code   `json:"code"`
	Busy    bool              `json:"busy"`
	Row     string            `json:"row"`
	SinceMS int64             `json:"since_ms"`
	Settled map[int64][]int64 `json:"settled"`
	// Mentions has the keys that Cause names.
	Mentions configdef.Mentions `json:"mentions"`
}

// ReadSinkTable returns a table's note, or the zero value if it is missing or damaged.
func ReadSinkTable(notes map[string]json.RawMessage, topic, table string) SinkTable {
	return decodeSinkTable(notes[TableNote+topic+"/"+table])
}

func decodeSinkTable(value json.RawMessage) (t SinkTable) {
	if json.Unmarshal(value, &t) != nil {
		return SinkTable{}
	}
	return t
}

// OpenHold returns nil unless the table is paused, suspended or catching up.
func (t SinkTable) OpenHold() *Hold {
	if at := slices.IndexFunc(t.Holds, func(h Hold) bool { return !h.Closed }); at >= 0 {
		return &t.Holds[at]
	}
	return nil
}

// IsForeign reports whether an offset is inside a reload for other sinks.
func (t SinkTable) IsForeign(offset int64) bool {
	for _, span := range t.Foreign {
		if offset >= span.From && (span.To == 0 || offset < span.To) {
			return true
		}
	}
	return false
}

// SettledRows returns the whole rows behind Next that need no delivery.
func (h *Hold) SettledRows() (rows []Place) {
	for offset, packed := range h.Settled {
		for _, p := range packed {
			if p%(1<<PartBits) == 0 {
				rows = append(rows, Place{Offset: offset, Row: int32(p >> PartBits)})
			}
		}
	}
	return rows
}

// KeysOfSink returns the parked keys of one table in a sink's notes.
func KeysOfSink(notes map[string]json.RawMessage, topic, table string) (keys []Key) {
	for name, value := range notes {
		var k Key
		if strings.HasPrefix(name, KeyNote+topic+"/"+table+"/") && json.Unmarshal(value, &k) == nil && k.Table == table {
			keys = append(keys, k)
		}
	}
	return keys
}
