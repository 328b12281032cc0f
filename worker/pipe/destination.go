package pipe

import (
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

// DestinationOrder returns a function that names the rows on which a message's call has an effect.
// It belongs to one goroutine. It is nil unless the main step is a destination.
func (f *Inline) DestinationOrder() func(*kafka.Fetched) dispatch.Order {
	if f == nil || !f.main.opts.Destination {
		return nil
	}
	rules := &f.main.pool.backlog
	keys := &ordering{converters: rules.order.converters, columns: rules.order.columns}
	return func(m *kafka.Fetched) dispatch.Order {
		order := keys.of(m)
		if tableevent.Is(m) { // it may empty the table
			order.FencesTable = new(tableFilter).needsCall(m)
		}
		return order
	}
}
