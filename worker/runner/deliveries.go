package runner

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// The limits of a DeliveryLog (I8).
const (
	smoothDeliveriesMax   = 200
	troubledDeliveriesMax = 100
	// deliveriesPerSecond bounds the cost of a busy target, because naming a row decodes it again.
	deliveriesPerSecond = 50
	deliveryTextMax     = 500
)

// MessagePlace locates a message in a stream topic.
type MessagePlace struct {
	Topic  string
	Offset int64
}

// DeliveryLog has the recent deliveries of a task. It keeps the rows that have ever failed apart, so
// that successes do not displace them. The zero value is empty. It is safe for concurrent use.
type DeliveryLog struct {
	mu               sync.Mutex // guards: all below
	smooth, troubled []api.Delivery
	// spent is the used part of the budget for successes, at the time spentAt.
	spent   float64
	spentAt time.Time
}

// Sample returns how many of n accepted rows the caller should add.
func (l *DeliveryLog) Sample(n int, now time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spent = max(0, l.spent-max(0, now.Sub(l.spentAt).Seconds())*deliveriesPerSecond)
	n = min(n, int(smoothDeliveriesMax-l.spent))
	l.spent, l.spentAt = l.spent+float64(n), now
	return n
}

func isFailure(d *api.Delivery) bool {
	return d.Outcome == api.DeliveryRetrying || d.Outcome == api.DeliveryRejected
}

// Failing returns the messages with a listed failure. The caller must add their successes, even beyond
// its Sample.
func (l *DeliveryLog) Failing() (places map[MessagePlace]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.troubled {
		if d := &l.troubled[i]; isFailure(d) {
			if places == nil {
				places = map[MessagePlace]bool{}
			}
			places[MessagePlace{d.Topic, d.Offset}] = true
		}
	}
	return places
}

// Add notes a result. It replaces an earlier failure of the same change, and adds its attempts.
func (l *DeliveryLog) Add(d api.Delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.IndexFunc(l.troubled, func(old api.Delivery) bool {
		isSameRow := old.Key == d.Key || old.Key == "" // an unanswered call names no row
		return old.Offset == d.Offset && old.Topic == d.Topic && isSameRow && isFailure(&old)
	})
	if at >= 0 {
		d.Attempts += l.troubled[at].Attempts
		l.troubled = slices.Delete(l.troubled, at, at+1)
	}
	if at >= 0 || isFailure(&d) {
		l.troubled = appendBounded(l.troubled, d, troubledDeliveriesMax)
	} else {
		l.smooth = appendBounded(l.smooth, d, smoothDeliveriesMax)
	}
}

func appendBounded(list []api.Delivery, d api.Delivery, limit int) []api.Delivery {
	return append(list[max(0, len(list)+1-limit):], d)
}

// skip marks the oldest failure of a row as discarded.
func (l *DeliveryLog) skip(table, key string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.troubled {
		if d := &l.troubled[i]; d.Table == table && d.Key == key && isFailure(d) {
			d.Outcome, d.AtUnixMS = api.DeliverySkipped, now.UnixMilli()
			return
		}
	}
}

// NoteDelivery adds a result to Deliveries, without secrets and with bounded texts.
func (p *Progress) NoteDelivery(d api.Delivery) {
	p.mu.Lock()
	hide := p.hide
	p.mu.Unlock()
	for _, text := range []*string{&d.Key, &d.Answer} {
		hidden := hide(*text)
		*text = strings.Clone(strings.ToValidUTF8(hidden[:min(len(hidden), deliveryTextMax)], ""))
	}
	d.AtUnixMS = time.Now().UnixMilli()
	p.Deliveries.Add(d)
}

// List returns the deliveries in no particular order.
func (l *DeliveryLog) List() []api.Delivery {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.troubled, l.smooth)
}
