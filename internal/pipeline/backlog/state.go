package backlog

// State has the places of a pipeline's readers at one time.
type State struct {
	Readers []Reader
	// Topics has the topics that exist.
	Topics map[string]Range
}

// Range has the first offset of some records, and the offset behind the last one.
type Range struct{ First, End int64 }

// Reader is the place of a step or sink in one topic. The zero place needs all records.
type Reader struct {
	Name, Topic string
	// Next is the committed offset.
	Next int64
	// Held has the first waiting offset of each table that is paused or suspended, or has suspended
	// rows. The reader has passed these records without delivering them.
	Held map[string]int64
}

// Hold notes that a table's changes wait from an offset on.
func (r *Reader) Hold(table string, offset int64) {
	if r.Held == nil {
		r.Held = map[string]int64{}
	}
	if earlier, isHeld := r.Held[table]; !isHeld || offset < earlier {
		r.Held[table] = offset
	}
}

// Needs reports whether the reader has yet to deliver a table's record.
func (r Reader) Needs(table string, offset int64) bool {
	from, isHeld := r.Held[table]
	return offset >= r.Next || isHeld && offset >= from
}

// First returns the lowest offset that the reader needs.
func (r Reader) First() int64 {
	first := r.Next
	for _, offset := range r.Held {
		first = min(first, offset)
	}
	return first
}

// Reader returns the place of a connector in a topic.
func (s State) Reader(name, topic string) Reader {
	for _, r := range s.Readers {
		if r.Name == name && r.Topic == topic {
			return r
		}
	}
	return Reader{Name: name, Topic: topic}
}

// Pending returns the records that a topic must keep for a reader.
func (s State) Pending(r Reader) Range {
	kept := s.Topics[r.Topic]
	return Range{First: min(max(kept.First, r.First()), kept.End), End: kept.End}
}

// Delivered returns, for each topic with readers, the offset before which none of them needs a
// record.
func (s State) Delivered() map[string]int64 {
	delivered := map[string]int64{}
	for _, r := range s.Readers {
		kept, exists := s.Topics[r.Topic]
		if !exists {
			continue
		}
		first := r.First()
		if first > kept.End { // the offset is from a deleted topic with this name, or Kafka has lost records
			first = 0
		}
		if lowest, known := delivered[r.Topic]; !known || first < lowest {
			delivered[r.Topic] = first
		}
	}
	return delivered
}
