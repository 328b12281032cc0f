package httpsink

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// inventory has the items from their first sending until their Flush. So a repeated Put sends only
// the unaccepted items. It belongs to the task's goroutine.
type inventory struct {
	known map[place]*item
	// put are the items that the next Flush forgets, and blamed those that a Put has blamed.
	put, blamed []*item
	// last are the items of the last Put, or nil if it has queued nothing.
	last []*item
	// newest is the last queued record, and messages the number of its message. returned is the highest
	// number for which Put has returned a result.
	newest             place
	messages, returned uint64
}

// BeginSending implements the worker's interface for sinks that send records before their Put.
func (t *task) BeginSending(ctx context.Context, mayAct func() error) {
	context.AfterFunc(ctx, t.sender.stop)
	t.sender.mu.Lock()
	defer t.sender.mu.Unlock()
	t.sender.mayAct = mayAct
}

// SendAhead queues the first n records. Unless tolerant, it stops before one that it cannot send.
func (t *task) SendAhead(records []record.Record, tolerant bool) (n int) {
	var fresh []*item
	for ; n < len(records); n++ {
		if t.known[placeOf(&records[n])] != nil {
			continue
		}
		it := t.newItem(&records[n])
		if it.blame != nil && (!tolerant || errors.Is(it.blame, errRows)) {
			break
		}
		fresh = append(fresh, it)
	}
	t.queue(fresh)
	return n
}

func (t *task) queue(items []*item) {
	for _, it := range items {
		if it.tp != t.newest.tp || it.offset != t.newest.offset {
			t.messages++
		}
		it.message, t.newest, t.known[it.place] = t.messages, it.place, it
	}
	t.sender.add(items)
}

// Answered returns how many queued records in a row have a result, and whether the others wait
// for a Put.
func (t *task) Answered(records []record.Record) (n int, stuck bool) {
	t.resolveBlamed(nil)
	return t.sender.countAnswered(len(records), func(i int) *item { return t.known[placeOf(&records[i])] })
}

// Rest keeps the task from going beyond the newest record that it has sent, or ends that. It reports
// whether records up to that one await their Put.
func (t *task) Rest(rests bool) (busy bool) { return t.sender.rest(rests) > t.returned }

// resolveBlamed sends the blamed items again that are among again. The worker has tolerated the others.
func (t *task) resolveBlamed(again []*item) {
	for _, it := range t.blamed {
		tolerated := !slices.Contains(again, it)
		if tolerated {
			delete(t.known, it.place)
		}
		t.sender.resolve(it, tolerated)
	}
	t.blamed = nil
}

// Put implements connectors.SinkTask. It returns when all records are accepted, when some are blamed,
// or when the endpoint fails.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	items, err := t.itemsOf(records)
	t.last = items
	if err != nil {
		return err
	}
	// After a blame that ends the task, the worker puts the accepted records again. That
	// tolerates nothing.
	if n, stuck := t.sender.countAnswered(len(items), func(i int) *item { return items[i] }); n < len(items) || stuck {
		t.resolveBlamed(items)
	}
	blamed, err := t.sender.await(ctx, items)
	if err != nil || len(items) == 0 {
		return err
	}
	t.returned = max(t.returned, items[len(items)-1].message)
	if len(blamed) == 0 {
		t.put = append(t.put, items...)
	}
	errs := make([]error, len(blamed))
	for i, b := range blamed {
		errs[i], t.blamed = b, append(t.blamed, items[b.Index])
	}
	return errors.Join(errs...)
}

// Answer implements connectors.Answerer.
func (t *task) Answer(index int) connectors.Answer {
	if index >= len(t.last) {
		return connectors.Answer{}
	}
	t.sender.mu.Lock()
	defer t.sender.mu.Unlock()
	answer := t.last[index].answer
	t.last[index].answer.Attempts = 0
	return answer
}

// itemsOf returns the item of each record, and queues the new ones. If one of those cannot be sent, it
// blames that record and queues nothing.
func (t *task) itemsOf(records []record.Record) ([]*item, error) {
	items := make([]*item, len(records))
	var fresh []*item
	var blamed []error
	for i := range records {
		items[i] = t.known[placeOf(&records[i])]
		if items[i] != nil {
			continue
		}
		it := t.newItem(&records[i])
		if errors.Is(it.blame, errRows) {
			return nil, errRows
		} else if it.blame != nil {
			blamed = append(blamed, &connectors.RecordError{Index: i, Err: it.blame})
		}
		items[i], fresh = it, append(fresh, it)
	}
	if len(blamed) > 0 {
		return nil, errors.Join(blamed...)
	}
	slices.SortStableFunc(fresh, func(a, b *item) int { // a request has records of one partition
		return cmp.Or(strings.Compare(a.tp.Topic, b.tp.Topic), cmp.Compare(a.tp.Partition, b.tp.Partition))
	})
	t.queue(fresh)
	return items, nil
}

// Flush implements connectors.SinkTask. The records of each successful Put are already accepted.
func (t *task) Flush(context.Context) error {
	for _, it := range t.put {
		delete(t.known, it.place)
	}
	t.put = nil
	t.report()
	return nil
}
