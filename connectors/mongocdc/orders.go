package mongocdc

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// takeOrders takes a contract.OrdersSignal. Any goroutine may call it.
func (s *stream) takeOrders(ctx context.Context, data string) error {
	if !s.set.events {
		return cdc.ErrNoOrders
	}
	orders, err := cdc.ParseReloadRequests(data)
	if err != nil {
		return err
	}
	// Most signals are repetitions, which need no list of the collections.
	if err := s.do(ctx, func() { orders, _ = orders.After(s.copies.Ordered) }); err != nil || len(orders) == 0 {
		return err
	}
	list, _, err := s.set.collections(ctx, s.client)
	if err != nil {
		return err
	}
	if err := s.emit(ctx, func() []record.Record { return s.dropMissing(orders, list) }); err != nil {
		return err
	}
	return s.changeCopies(ctx, func() {
		orders, s.copies.Ordered = orders.After(s.copies.Ordered)
		for _, c := range list {
			for _, order := range orders.For(c.String()) {
				s.serveOrder(c.String(), order)
			}
		}
	})
}

// serveOrder is requestFor for a request whose RemoveAll is the wish of a user.
func (s *stream) serveOrder(name string, order connectors.ReloadRequest) {
	s.requestFor(name, order)
	if order.Removal != connectors.RemoveAll {
		return
	}
	s.copies.Terms[name] = s.copies.Terms[name].Confirm(order.For)
	if order.For == "" {
		delete(s.copies.Stale, name)
	}
}

// addTerms adds a request to the terms of a collection's reload, before it counts as requested.
func (s *stream) addTerms(name string, r connectors.ReloadRequest) {
	c := s.copies
	terms := c.Terms[name].With(r)
	if c.Requested[name] > 0 {
		terms.Asked = cdc.JoinSinks(r.For, cmp.Or(terms.Asked, c.For[name]))
	} else {
		terms.Asked = r.For
	}
	if c.hasLostLog() || s.told.identities[name].Missing {
		terms = terms.Limit()
	}
	c.Terms[name] = terms
	if terms == (contract.Terms{}) {
		delete(c.Terms, name)
	}
}

// termsOf returns the terms of a collection's running reload.
func (s *stream) termsOf(name string) contract.Terms {
	terms := s.copies.Terms[name]
	if s.snap.active { // all sinks need the initial snapshot
		terms.Asked = ""
	}
	if s.copies.hasLostLog() {
		return terms.Limit()
	}
	return terms
}

// endSnapshot forgets the terms of the initial snapshot.
func (c *copies) endSnapshot() {
	c.Doubted = false
	for name := range c.Terms {
		if c.Requested[name] == 0 {
			delete(c.Terms, name)
		}
	}
}
