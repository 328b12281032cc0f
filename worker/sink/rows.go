package sink

import (
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// rows are the records of some messages, in their order.
type rows struct {
	records []record.Record
	from    []kafka.Fetched // the message of each record
	ends    []int           // for each message, the number of records up to its last one
	states  []eventRow      // for each record, if the sink has a courier
	unread  []unread
	events  map[int]*tableEvent // by the index of the message
}

// unread is a message that a converter, a transform or the function rejects.
type unread struct {
	at    int // index of the message
	stage string
	err   error
	// passing: the function says that the error may pass.
	passing bool
}

// reset lets go of the messages, whose memory the records refer to.
func (r *rows) reset() {
	clear(r.records)
	clear(r.from)
	clear(r.unread)
	clear(r.states)
	r.events, r.states = nil, r.states[:0]
	r.records, r.from, r.ends, r.unread = r.records[:0], r.from[:0], r.ends[:0], r.unread[:0]
}

// of returns the records of n messages from the first on, and the message of each. They are part of the rows: clone
// them before a change.
func (r *rows) of(first, n int) ([]record.Record, []kafka.Fetched) {
	from, to := r.span(first, n)
	return r.records[from:to:to], r.from[from:to:to]
}

// span returns the range of the records of n messages from the first on.
func (r *rows) span(first, n int) (from, to int) {
	if first > 0 {
		from = r.ends[first-1]
	}
	if n > 0 {
		to = r.ends[first+n-1]
	}
	return from, to
}

// subset returns the records with some ascending indexes in their partitions, and the message of each.
func (r *rows) subset(indexes []int, partitionFor func(*kafka.Fetched) int32) ([]record.Record, []kafka.Fetched) {
	if len(indexes) == 0 {
		return nil, nil
	}
	first, end := indexes[0], indexes[len(indexes)-1]+1
	if end-first == len(indexes) && partitionFor(&r.from[first]) == r.from[first].Partition {
		return r.records[first:end:end], r.from[first:end:end]
	}
	records, from := make([]record.Record, len(indexes)), make([]kafka.Fetched, len(indexes))
	for n, i := range indexes {
		records[n], from[n] = r.records[i], r.from[i]
		records[n].Partition = partitionFor(&from[n])
	}
	return records, from
}

// truncate removes the records from index n on, which have no message yet.
func (r *rows) truncate(n int) {
	r.records, r.states = r.records[:n], r.states[:min(n, len(r.states))]
}

// countWhole returns how many of the messages from first to end have only the next n records.
func (r *rows) countWhole(first, end, n int) int {
	if first > 0 {
		n += r.ends[first-1]
	}
	count, _ := slices.BinarySearch(r.ends[first:end], n+1)
	return count
}
