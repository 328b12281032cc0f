package pipe

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// deliveryLister lists the calls of a function target. It is safe for concurrent use.
type deliveryLister struct {
	mu    sync.Mutex // guards: codec
	codec *change.Codec
}

// list adds the results of a call to the task's recent deliveries.
func (l *deliveryLister) list(d *runner.Deps, in []kafka.Fetched, out []Outcome) {
	log := &d.Progress.Deliveries
	first, failing := len(in)-log.Sample(len(in), time.Now()), log.Failing()
	for i := range in {
		m, o := &in[i], &out[i]
		hasFailed := failing[runner.MessagePlace{Topic: m.Topic, Offset: m.Offset}]
		isWanted := o.Action == Fail || hasFailed || i >= first
		if !isWanted || o.Skipped || o.Bypassed || tableevent.Is(m) {
			continue
		}
		entry := api.Delivery{
			Table: tableOf(m), Outcome: api.DeliveryAccepted, Attempts: 1, Topic: m.Topic, Offset: m.Offset,
		}
		if o.Action == Fail {
			entry.Key, entry.Outcome, entry.Answer = o.Key, api.DeliveryRejected, o.Reason
			if o.Retriable {
				entry.Outcome = api.DeliveryRetrying
			} else if d.Settings.Dead.TolerateAll {
				entry.Outcome = api.DeliverySkipped
			}
		}
		if t := TransactionIn(m); t != nil {
			entry.Table, entry.Transaction = t.Table, tableevent.TransactionOf(t.Changes[0].Headers)
			entry.Key = "transaction " + entry.Transaction
		} else if o.Action != Fail {
			l.listRows(d, m, entry, hasFailed)
			continue
		}
		d.Progress.NoteDelivery(entry)
	}
}

// listRows lists the rows of an accepted message. The caller has sampled the first one.
func (l *deliveryLister) listRows(d *runner.Deps, m *kafka.Fetched, entry api.Delivery, needsAll bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.codec == nil {
		codec, err := change.NewCodec(d.Converters)
		if err != nil {
			return
		}
		l.codec = codec
	}
	defer l.codec.Recycle()
	decoded, _ := l.codec.Decode(m) // a message that is no row is listed without a key
	if len(decoded.Changes) == 0 {
		d.Progress.NoteDelivery(entry)
	}
	for i, row := range decoded.Changes {
		if i > 0 && !needsAll && d.Progress.Deliveries.Sample(1, time.Now()) == 0 {
			return
		}
		entry.Key = row.Row.KeyLabel(row.Key)
		d.Progress.NoteDelivery(entry)
	}
}
