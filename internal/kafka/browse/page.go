package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
)

// Query says which records of a topic are wanted.
type Query struct {
	Topic string
	// Partition; -1: all.
	Partition int32
	// Forward reads from older to newer records. Otherwise the newest come first.
	Forward bool
	// From is where to begin in a partition: forward at this offset, else before it. A partition that is missing begins at
	// its start, else at its end.
	From map[int32]int64
	// Limit of records.
	Limit int
	// Bytes is how much may be read; more is read only to complete a step. Time is the context's.
	Bytes int64
	// Match says which records count; nil: all.
	Match func(*kafka.Fetched) bool
	// Batches has each record say which batch it came in.
	Batches bool
}

// Page is what a query has found, in its order.
type Page struct {
	Records []kafka.Fetched
	// First and End are what the topic holds.
	First, End map[int32]int64
	// Next is From of the next page; nil: there is none.
	Next map[int32]int64
	// Limited: time or bytes ran out before the page was full.
	Limited bool
	// Looked is how many records were read, and ReachedMS the time up to which everything was looked at.
	Looked    int64
	ReachedMS int64
}

const (
	// stepFirst is how many offsets of a partition are read at first, and partsFirst of how many partitions: then the size
	// of records is known, and a step reads about stepBytes at most.
	stepFirst  = 16
	partsFirst = 4
	stepBytes  = 16 << 20
	// fetchBytes is what one answer of a broker may hold.
	fetchBytes = 1 << 20
	// fetchWait is how long a broker may hold a fetch. A page reads only records that exist. But the consumer fetches
	// ahead, and the next step waits for that fetch: with the default, 500 ms whenever a step came near the end.
	fetchWait = 5 * time.Millisecond
)

// part is a partition, of which [low, high) is not read yet.
type part struct {
	tp        kafka.TopicPartition
	low, high int64
	step      int64
	// found are the records that match and are not on the page yet, in the order of the query.
	found []kafka.Fetched
	// reached is the time of the last record that was looked at.
	reached int64
}

func (p *part) left() bool { return p.low < p.high }

// reader makes one page.
type reader struct {
	Query
	consumer *kafka.Consumer
	parts    []*part
	page     *Page
	// bytes were read, and kept of them belong to records that were looked at.
	bytes, kept int64
	// trouble is the last error of Kafka that may pass.
	trouble error
}

// Read returns a page. Records of several partitions come in the order of their times. When ctx ends by its deadline,
// the page has what was found until then.
func Read(ctx context.Context, k kafka.Config, a *kafka.Admin, q Query) (*Page, error) {
	first, err := a.ListOffsets(ctx, q.Topic, kafka.Earliest)
	if err != nil {
		return nil, Unknown(q.Topic, err)
	}
	end, err := a.CommittedEnds(ctx, q.Topic)
	if err != nil {
		return nil, Unknown(q.Topic, err)
	}
	r := &reader{Query: q, page: &Page{First: map[int32]int64{}, End: map[int32]int64{}}}
	for tp := range first {
		r.page.First[tp.Partition], r.page.End[tp.Partition] = first[tp], max(first[tp], end[tp])
		if q.Partition >= 0 && tp.Partition != q.Partition {
			continue
		}
		p := &part{tp: tp, low: first[tp], high: end[tp], step: max(stepFirst, int64(q.Limit/len(first)))}
		if from, given := q.From[tp.Partition]; given && q.Forward {
			p.low = max(p.low, from)
		} else if given {
			p.high = min(p.high, from)
		}
		r.parts = append(r.parts, p)
	}
	if len(r.parts) == 0 {
		return nil, fault.New(fault.NotFound, "Topic %s has no partition %d", q.Topic, q.Partition)
	}
	slices.SortFunc(r.parts, func(a, b *part) int { return cmp.Compare(a.tp.Partition, b.tp.Partition) })
	if !slices.ContainsFunc(r.parts, (*part).left) {
		return r.page, nil
	}
	if r.consumer, err = kafka.NewConsumer(ctx, k,
		kafka.ConsumerOptions{MaxBytes: fetchBytes, MaxWait: fetchWait, Batches: q.Batches}); err != nil {
		return nil, err
	}
	defer r.consumer.Close()
	return r.page, r.fill(ctx)
}

// Unknown puts the error of a topic into words.
func Unknown(topic string, err error) error {
	if errors.Is(err, kafka.ErrUnknownTopic) {
		return fault.New(fault.NotFound, "Topic %s does not exist", topic)
	}
	return fmt.Errorf("topic %s: %w", topic, err)
}

// fill reads until the page is full, or everything was read, or a limit is reached.
func (r *reader) fill(ctx context.Context) error {
	for len(r.page.Records) < r.Limit {
		var empty []*part
		for _, p := range r.parts {
			if len(p.found) == 0 && p.left() {
				empty = append(empty, p)
			}
		}
		if len(empty) > 0 && !r.page.Limited {
			// The newest record may be in any partition of which nothing is known yet.
			r.page.Limited = r.bytes >= r.Bytes
			if !r.page.Limited {
				err := r.step(ctx, r.some(empty))
				if errors.Is(err, context.DeadlineExceeded) {
					r.page.Limited = true
					if r.page.Looked == 0 && r.trouble != nil {
						return r.trouble
					}
				} else if err != nil {
					return err
				}
				continue
			}
		}
		best := r.best()
		if best == nil {
			break
		}
		r.page.Records = append(r.page.Records, best.found[0])
		best.found = best.found[1:]
	}
	r.page.Limited = r.page.Limited && len(r.page.Records) < r.Limit
	r.ends()
	return nil
}

// some returns as many of the partitions as one step may read.
func (r *reader) some(parts []*part) []*part {
	if r.page.Looked == 0 {
		return parts[:min(len(parts), partsFirst)]
	}
	size, n := r.kept/r.page.Looked+1, 0
	for total := int64(0); n < len(parts) && (n == 0 || total+parts[n].step*size <= stepBytes); n++ {
		total += parts[n].step * size
	}
	return parts[:n]
}

// best is the partition with the next record by time; nil: none has one.
func (r *reader) best() (best *part) {
	for _, p := range r.parts {
		if len(p.found) == 0 {
			continue
		}
		if best == nil || r.Forward && p.found[0].TimestampMS < best.found[0].TimestampMS ||
			!r.Forward && p.found[0].TimestampMS > best.found[0].TimestampMS {
			best = p
		}
	}
	return best
}

// ends notes where the next page begins: at records that had no room on this one, or behind what was read.
func (r *reader) ends() {
	next, more := map[int32]int64{}, false
	for _, p := range r.parts {
		at := p.high
		if r.Forward {
			at = p.low
		}
		if len(p.found) > 0 {
			at = p.found[0].Offset
			if !r.Forward {
				at++
			}
		}
		next[p.tp.Partition] = at
		if len(p.found) == 0 && !p.left() {
			continue
		}
		more = true
		if r.page.ReachedMS == 0 || r.Forward && p.reached < r.page.ReachedMS || !r.Forward && p.reached > r.page.ReachedMS {
			r.page.ReachedMS = p.reached
		}
	}
	if more {
		r.page.Next = next
	}
}

// step reads the next offsets of partitions. Nothing has changed if it fails.
func (r *reader) step(ctx context.Context, parts []*part) error {
	from, end := map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition]int64{}
	for _, p := range parts {
		if r.Forward {
			from[p.tp], end[p.tp] = p.low, min(p.high, p.low+p.step)
		} else {
			from[p.tp], end[p.tp] = max(p.low, p.high-p.step), p.high
		}
	}
	r.consumer.Assign(from)
	found, reached, looked := map[kafka.TopicPartition][]kafka.Fetched{}, map[kafka.TopicPartition]int64{}, int64(0)
	for done := false; !done; {
		msgs, err := r.consumer.Poll(ctx)
		if errors.Is(err, kafka.ErrUnavailable) {
			r.trouble = err
			continue // the consumer waits between its own tries
		}
		if err != nil {
			return err
		}
		for i := range msgs {
			m := &msgs[i]
			tp := kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}
			r.bytes += int64(len(m.Key) + len(m.Value))
			if m.Offset >= end[tp] {
				continue
			}
			looked++
			r.kept += int64(len(m.Key) + len(m.Value))
			if _, seen := reached[tp]; !seen || r.Forward {
				reached[tp] = m.TimestampMS
			}
			if r.Match == nil || r.Match(m) {
				found[tp] = append(found[tp], *m)
			}
		}
		done = true
		for tp, pos := range r.consumer.Positions() {
			done = done && pos.Next >= end[tp]
		}
	}
	r.page.Looked += looked
	for _, p := range parts {
		p.found = found[p.tp]
		if at, seen := reached[p.tp]; seen {
			p.reached = at
		}
		if r.Forward {
			p.low = end[p.tp]
		} else {
			p.high = from[p.tp]
			slices.Reverse(p.found)
		}
		// Where little was found, more is read at a time, as far as the sizes of records allow.
		p.step = max(1, min(p.step*4, stepBytes/(r.kept/max(1, r.page.Looked)+1)/int64(len(r.parts))))
	}
	return nil
}
