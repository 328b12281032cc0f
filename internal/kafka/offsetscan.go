package kafka

import (
	"bytes"
	"encoding/json"
	"maps"
	"time"
)

// scanLife is how long a scan of all partitions can be continued. It covers the pause between two
// reads of a starting task, and is too short for the topic to be deleted and filled again.
const scanLife = 2 * time.Second

// offsetScan lists the keys in a part of the offsets topic. A starting source asks for several
// notes that it has never stored, and only a read of all partitions proves that a key is absent.
// With the previous scan, that read needs only the newer records.
type offsetScan struct {
	// end has the offset up to which each partition was read.
	end map[TopicPartition]int64
	// canonical maps each stored key to the form that this package writes.
	canonical map[string]string
	// marks is offsetRead.marks.
	marks map[string]string
}

func newOffsetScan() *offsetScan {
	return &offsetScan{canonical: map[string]string{}, marks: map[string]string{}}
}

// canContinue reports whether the scanned records still exist, and have none of the keys. s may be nil.
func (s *offsetScan) canContinue(keys map[string]bool, first, end map[TopicPartition]int64) bool {
	if s == nil {
		return false
	}
	for tp, scanned := range s.end {
		if scanned < first[tp] || scanned > end[tp] {
			return false
		}
	}
	for stored, key := range s.canonical {
		if keys[stored] || keys[key] {
			return false
		}
	}
	return true
}

// keyOf returns the canonical form of a stored key, or "" if it is no JSON. Another writer may have
// put the members in another order.
func (s *offsetScan) keyOf(stored []byte) string {
	key, known := s.canonical[string(stored)]
	if known {
		return key
	}
	var parsed any
	if json.Unmarshal(stored, &parsed) == nil {
		text, _ := compactJSON(parsed) // parsed JSON always encodes
		key = string(text)
	}
	s.canonical[string(stored)] = key
	return key
}

// collector returns a function that adds records to the scan, and their values to a read. If
// several partitions have a key, the newest record counts.
func (s *offsetScan) collector(read *offsetRead) func(Fetched) error {
	s.marks = maps.Clone(s.marks) // the previous read still uses them
	read.values, read.marks = map[string][]byte{}, s.marks
	last := map[string]Fetched{}
	return func(m Fetched) error {
		key := s.keyOf(m.Key)
		if read.keys[string(m.Key)] {
			key = string(m.Key)
		}
		if read.keys[key] {
			if m.Partition != last[key].Partition && m.TimestampMS < last[key].TimestampMS {
				return nil
			}
			read.values[key] = bytes.Clone(m.Value)
			last[key] = Fetched{Partition: m.Partition, TimestampMS: m.TimestampMS}
		}
		if mark := markOf(&m); mark != "" && m.Value != nil {
			s.marks[key] = mark
		} else {
			delete(s.marks, key)
		}
		return nil
	}
}
