package lake

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors"
)

// summaryKey is the property of a snapshot's summary that has the offsets. The table's property of
// the same name, with the connector's name behind it, repeats them: snapshots expire.
const summaryKey = "millrace.offsets"

// Mark says how far a topic partition is in the table.
type Mark struct {
	// Next is the first offset that the table does not have.
	Next int64 `json:"next"`
	// Epoch of the task that wrote it.
	Epoch uint64 `json:"epoch"`
	// At is when it was written, in ms since the Unix epoch.
	At int64 `json:"at"`
}

// marks are those of a connector.
type marks struct {
	Connector string `json:"connector"`
	// Commit identifies the snapshot whoever tells of it.
	Commit string                    `json:"commit"`
	Topics map[string]map[int32]Mark `json:"topics"`
}

func (m *marks) get(tp connectors.TopicPartition) (Mark, bool) {
	if m == nil {
		return Mark{}, false
	}
	mark, ok := m.Topics[tp.Topic][tp.Partition]
	return mark, ok
}

// with returns the marks with newer ones among them.
func (m *marks) with(connector, commit string, epoch uint64, next map[connectors.TopicPartition]int64) *marks {
	out := &marks{Connector: connector, Commit: commit, Topics: map[string]map[int32]Mark{}}
	if m != nil {
		for topic, of := range m.Topics {
			out.Topics[topic] = maps.Clone(of)
		}
	}
	at := time.Now().UnixMilli()
	for tp, offset := range next {
		if out.Topics[tp.Topic] == nil {
			out.Topics[tp.Topic] = map[int32]Mark{}
		}
		out.Topics[tp.Topic][tp.Partition] = Mark{Next: offset, Epoch: epoch, At: at}
	}
	return out
}

func (m *marks) text() string {
	b, _ := json.Marshal(m) // text and numbers always encode
	return string(b)
}

func parseMarks(text, connector string) (*marks, error) {
	m := &marks{}
	if err := json.Unmarshal([]byte(text), m); err != nil {
		return nil, fmt.Errorf("the property %s is not valid: %w", summaryKey, err)
	}
	if m.Connector != connector {
		return nil, nil
	}
	return m, nil
}

// readMarks returns the newest marks of a connector in the history of the table's newest snapshot.
// nil: there are none. Snapshots of others, such as compactions, have none. After a rollback of the
// table the marks are older, too.
func readMarks(tbl *table.Table, connector string) (*marks, error) {
	meta := tbl.Metadata()
	inHistory := map[int64]bool{}
	s := meta.CurrentSnapshot()
	for s != nil && !inHistory[s.SnapshotID] {
		inHistory[s.SnapshotID] = true
		if s.Summary != nil {
			if text, ok := s.Summary.Properties[summaryKey]; ok {
				if m, err := parseMarks(text, connector); m != nil || err != nil {
					return m, err
				}
			}
		}
		if s.ParentSnapshotID == nil {
			return nil, nil // the whole history is there, and has none
		}
		s = meta.SnapshotByID(*s.ParentSnapshotID)
	}
	text, ok := meta.Properties()[propertyKey(connector)]
	if !ok {
		return nil, nil
	}
	m, err := parseMarks(text, connector)
	if m == nil || err != nil {
		return nil, err
	}
	for _, s := range meta.Snapshots() {
		if !inHistory[s.SnapshotID] && s.Summary != nil {
			if other, err := parseMarks(
				s.Summary.Properties.Get(summaryKey, "{}"), connector,
			); err == nil && other != nil && other.Commit == m.Commit {
				return nil, nil // the table was rolled back to before that snapshot
			}
		}
	}
	return m, nil
}

// HasOffsets reports whether any connector has committed to the table, also before Rename has copied it.
func (t *Table) HasOffsets() bool {
	for name := range t.Properties() {
		if strings.HasPrefix(name, summaryKey) || name == copyOf {
			return true
		}
	}
	return false
}

func propertyKey(connector string) string { return summaryKey + "." + connector }

// headOf returns the id of the newest snapshot. 0: there is none.
func headOf(tbl *table.Table) int64 {
	if s := tbl.CurrentSnapshot(); s != nil {
		return s.SnapshotID
	}
	return 0
}
