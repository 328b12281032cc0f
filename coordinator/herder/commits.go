package herder

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/dlq"
	"github.com/millrace/millrace/internal/kafka/ledger"
)

const (
	// ledgerTime bounds the reading of ledgers for a trail, ledgerMost the entries of one connector.
	ledgerTime = 4 * time.Second
	ledgerMost = 200_000
	// clocks of databases and nodes may differ by this much.
	clocks = time.Minute
)

// commit is what the ledger says of a record: when it was committed, and with which input.
type commit struct {
	at    int64
	entry *ledger.Entry
}

// commits looks the records of hops up in the ledgers of their writers. What is not found there is missing in the
// answer.
func (kf *KeyFollower) commits(ctx context.Context, w wired, hops []*hop) map[api.Place]commit {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	out := map[api.Place]commit{}
	wanted := map[string][]*kafka.Fetched{} // by connector
	for _, x := range hops {
		for i := range x.found {
			m := &x.found[i]
			if m.Batch == nil {
				continue
			}
			writers := w.writers[x.Topic]
			if l := dlq.Of(*m); l.Connector != "" {
				writers = []string{l.Connector}
			}
			for _, name := range writers {
				wanted[name] = append(wanted[name], m)
			}
		}
	}
	for name, records := range wanted {
		kf.lookUp(ctx, w, name, records, out)
	}
	return out
}

// lookUp reads a connector's ledger from the oldest of the records on. Times are a help for people: an error leaves
// them out.
func (kf *KeyFollower) lookUp(
	ctx context.Context, w wired, name string, records []*kafka.Fetched, out map[api.Place]commit,
) {
	c := w.connector(name)
	if c == nil {
		return
	}
	p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
	if !ok {
		return
	}
	v, _ := config.Full(p).Parse(c.Config)
	if !config.KeepsLedger(p, v) {
		return
	}
	k := kf.kafka.brokers()
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return
	}
	defer a.Close()
	since := int64(math.MaxInt64)
	for _, m := range records {
		since = min(since, m.TimestampMS)
	}
	left, entries := len(records), 0
	topic := k.Names.Ledger(v.String(config.LedgerTopic))
	_ = ledger.EntriesSince(ctx, k, a, topic, name, max(0, since-clocks.Milliseconds()),
		func(e *ledger.Entry) error {
			if entries++; entries > ledgerMost {
				return dlq.ErrEnough
			}
			for _, m := range records {
				place := placeOf(m)
				if _, known := out[place]; !known && e.Has(m) {
					out[place] = commit{e.AtMS, e}
					left--
				}
			}
			if left == 0 {
				return dlq.ErrEnough
			}
			return nil
		})
}

// origin finds the record that a function made m of, which was found at a hop: one of the same transaction's input.
// Records of a key stay in order, so where there are as many of them on both sides they belong together one by one;
// else the time tells, which functions leave to their output. nil: there is none among the hops.
func (c commit) origin(m *kafka.Fetched, here *hop, at map[api.Place]commit, hops []*hop) *api.Place {
	if c.entry == nil || len(c.entry.From) == 0 {
		return nil
	}
	from, to := places(c.entry.From), places(c.entry.To)
	var inputs, outputs []*kafka.Fetched
	for _, x := range hops {
		for i := range x.found {
			in := &x.found[i]
			tp := kafka.TopicPartition{Topic: in.Topic, Partition: in.Partition}
			if next, read := to[tp]; read && in.Offset < next && in.Offset >= from[tp] {
				inputs = append(inputs, in)
			}
		}
	}
	for i := range here.found {
		if o := &here.found[i]; at[placeOf(o)].entry == c.entry {
			outputs = append(outputs, o)
		}
	}
	var best *kafka.Fetched
	if len(inputs) == len(outputs) {
		best = inputs[slices.Index(outputs, m)]
	}
	for _, in := range inputs {
		if best == nil || len(inputs) != len(outputs) && in.TimestampMS == m.TimestampMS &&
			best.TimestampMS != m.TimestampMS {
			best = in
		}
	}
	if best == nil {
		return nil
	}
	place := placeOf(best)
	return &place
}

func placeOf(m *kafka.Fetched) api.Place {
	return api.Place{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset}
}

func places(list []ledger.Place) map[kafka.TopicPartition]int64 {
	out := map[kafka.TopicPartition]int64{}
	for _, p := range list {
		if tp, next, err := p.Input(); err == nil {
			out[tp] = next
		}
	}
	return out
}
