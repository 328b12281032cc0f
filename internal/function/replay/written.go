package replay

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
	"github.com/millrace/millrace/worker/pipe"
)

// written compares what a version makes with what a connector has written. The connector's ledger says for each transaction which input it took and which records it wrote, so
// what belongs together is known to the transaction, and within one by topic and key.
type written struct {
	kafka  kafka.Config
	admin  *kafka.Admin
	ledger string
	output string
	topics []string // output and routes
	first  map[kafka.TopicPartition]int64
	books  []*booked
	parts  map[lane][]*ledgerPart
	at     map[lane]int
}

// lane is what one producer wrote to a partition.
type lane struct {
	kafka.Origin
	kafka.TopicPartition
}

// ledgerPart is what a transaction wrote to a partition: where it is, and how much of it is still there.
type ledgerPart struct {
	ledger.Part
	of     *booked
	lo, hi int64
	found  int64
}

// booked is a transaction.
type booked struct {
	in    []stretch
	parts []*ledgerPart
	took  []kafka.Fetched
	wrote []kafka.Fetched
}

// stretch is a run of offsets.
type stretch struct {
	kafka.TopicPartition
	from, to int64
}

// groupRecords is about how many records are compared at a time.
const groupRecords = 20_000

func openWritten(k kafka.Config, a *kafka.Admin, i *api.ConnectorInfo) (*written, error) {
	p, ok := connectors.Lookup(i.Config[config.ConnectorClass])
	if !ok || p.Kind != connectors.KindTransform {
		return nil, fault.New(fault.Invalid, "--written: connector %s does not run a function between topics", i.Name)
	}
	v, _ := config.Full(p).Parse(i.Config)
	if !config.KeepsLedger(p, v) {
		return nil, fault.New(fault.Invalid, "--written: connector %s has no ledger (ledger=true), which the comparison needs", i.Name)
	}
	w := &written{
		kafka: k, admin: a, ledger: k.Names.Ledger(v.String(config.LedgerTopic)),
		output: i.Config["transform.output.topic"], parts: map[lane][]*ledgerPart{}, at: map[lane]int{},
		first: map[kafka.TopicPartition]int64{},
	}
	w.topics = append([]string{w.output}, v.List("transform.routes")...)
	return w, nil
}

// read reads the ledger from an offset of each partition of the input on, and finds what it names.
func (w *written) read(ctx context.Context, connector string, from map[kafka.TopicPartition]int64) error {
	last := map[kafka.TopicPartition]int64{}
	err := ledger.Entries(ctx, w.kafka, w.admin, w.ledger, connector, func(e *ledger.Entry) error {
		b := &booked{}
		for i := range min(len(e.From), len(e.To)) {
			tp, start, err := e.From[i].Input()
			if err != nil {
				return err
			}
			_, end, err := e.To[i].Input()
			if err != nil {
				return err
			}
			if before, known := last[tp]; known && before < start && before >= from[tp] {
				w.books = append(w.books, &booked{in: []stretch{{tp, before, start}}}) // transactions without a record have no entry
			}
			last[tp] = end
			b.in = append(b.in, stretch{tp, start, end})
		}
		if !slices.ContainsFunc(b.in, func(s stretch) bool { at, asked := from[s.TopicPartition]; return asked && s.from >= at }) {
			return nil
		}
		for _, p := range e.Parts {
			if !slices.Contains(w.topics, p.Topic) {
				continue // dead letters
			}
			part := &ledgerPart{Part: p, of: b, lo: -1}
			l := lane{kafka.Origin{Producer: e.Producer, Epoch: e.ProducerEpoch}, kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}}
			b.parts, w.parts[l] = append(b.parts, part), append(w.parts[l], part)
		}
		w.books = append(w.books, b)
		return nil
	})
	if err != nil {
		return err
	}
	for _, t := range w.topics {
		first, err := w.admin.ListOffsets(ctx, t, kafka.Earliest)
		if err != nil {
			return fmt.Errorf("topic %s: %w", t, err)
		}
		end, err := w.admin.CommittedEnds(ctx, t)
		if err != nil {
			return fmt.Errorf("topic %s: %w", t, err)
		}
		if err := kafka.ReadRange(ctx, w.kafka, kafka.ConsumerOptions{Batches: true}, first, end, func(m kafka.Fetched) error {
			if p := w.find(&m); p != nil {
				if p.found++; p.lo < 0 {
					p.lo = m.Offset
				}
				p.hi = m.Offset + 1
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// find returns what a record was written as; nil: no transaction that is looked at wrote it.
func (w *written) find(m *kafka.Fetched) *ledgerPart {
	if m.Sequence() < 0 {
		return nil
	}
	l := lane{m.Batch.Origin, kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}}
	parts := w.parts[l]
	for n := range parts {
		i := (w.at[l] + n) % len(parts)
		if int64((m.Sequence()-parts[i].Sequence)&0x7fffffff) < parts[i].Count {
			w.at[l] = i
			return parts[i]
		}
	}
	return nil
}

// whole reports whether all that belongs to a transaction is still there.
func (w *written) whole(ctx context.Context, b *booked) (bool, error) {
	for _, p := range b.parts {
		if p.found < p.Count {
			return false, nil
		}
	}
	for _, s := range b.in {
		if _, known := w.first[s.TopicPartition]; !known {
			first, err := w.admin.ListOffsets(ctx, s.Topic, kafka.Earliest)
			if err != nil {
				return false, fmt.Errorf("topic %s: %w", s.Topic, err)
			}
			maps.Copy(w.first, first)
		}
		if s.from < w.first[s.TopicPartition] {
			return false, nil
		}
	}
	return true, nil
}

// each calls take with groups of transactions that are whole, with their records, and returns how many were not.
func (w *written) each(ctx context.Context, take func([]*booked) error) (gone int, err error) {
	var group []*booked
	size := int64(0)
	flush := func() error {
		if len(group) == 0 {
			return nil
		}
		if err := w.fill(ctx, group); err != nil {
			return err
		}
		err := take(group)
		for _, b := range group {
			b.took, b.wrote = nil, nil
		}
		group, size = nil, 0
		return err
	}
	for _, b := range w.books {
		ok, err := w.whole(ctx, b)
		if err != nil {
			return gone, err
		}
		if !ok {
			gone++
			continue
		}
		for _, s := range b.in {
			size += s.to - s.from
		}
		if group = append(group, b); size >= groupRecords {
			if err := flush(); err != nil {
				return gone, err
			}
		}
	}
	return gone, flush()
}

// fill reads the records of a group.
func (w *written) fill(ctx context.Context, group []*booked) error {
	type owned struct {
		stretch
		of *booked
	}
	from, to, owners := map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition][]owned{}
	widen := func(from, to map[kafka.TopicPartition]int64, tp kafka.TopicPartition, lo, hi int64) {
		if had, ok := from[tp]; !ok || lo < had {
			from[tp] = lo
		}
		to[tp] = max(to[tp], hi)
	}
	outFrom, outTo, mine := map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition]int64{}, map[*booked]bool{}
	for _, b := range group {
		mine[b] = true
		for _, s := range b.in {
			widen(from, to, s.TopicPartition, s.from, s.to)
			owners[s.TopicPartition] = append(owners[s.TopicPartition], owned{s, b})
		}
		for _, p := range b.parts {
			widen(outFrom, outTo, kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}, p.lo, p.hi)
		}
	}
	if err := kafka.ReadRange(ctx, w.kafka, kafka.ConsumerOptions{}, from, to, func(m kafka.Fetched) error {
		for _, o := range owners[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] {
			if m.Offset >= o.from && m.Offset < o.to {
				o.of.took = append(o.of.took, m)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	return kafka.ReadRange(ctx, w.kafka, kafka.ConsumerOptions{Batches: true}, outFrom, outTo, func(m kafka.Fetched) error {
		if p := w.find(&m); p != nil && mine[p.of] {
			p.of.wrote = append(p.of.wrote, m)
		}
		return nil
	})
}

// runWritten compares all that the connector's ledger names.
func (p *player) runWritten(ctx context.Context, k kafka.Config, a *kafka.Admin, of *api.ConnectorInfo, from map[kafka.TopicPartition]int64) error {
	w, err := openWritten(k, a, of)
	if err != nil {
		return err
	}
	if err := w.read(ctx, of.Name, from); err != nil {
		return err
	}
	p.out.Connector = of.Name
	p.out.Gone, err = w.each(ctx, func(group []*booked) error { return p.compareWritten(ctx, w, group) })
	return err
}

// remade is a message that a version makes, and of which record.
type remade struct {
	kafka.Message
	of *kafka.Fetched
}

// compareWritten runs the version over a group of transactions and compares.
func (p *player) compareWritten(ctx context.Context, w *written, group []*booked) error {
	for _, b := range group {
		byPlace := func(a, b kafka.Fetched) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
		}
		slices.SortFunc(b.took, byPlace)
		slices.SortFunc(b.wrote, byPlace)
		out, err := pipe.ApplyToRows(ctx, p.now, b.took)
		if err != nil {
			return fmt.Errorf("version %s: %w", p.Version, err)
		}
		p.count(b.took, out)
		now, then := map[string][]remade{}, map[string][]kafka.Message{}
		name := func(topic string, key []byte) string { return fmt.Sprintf("%s %t %s", topic, key == nil, key) }
		for i := range b.took {
			for _, m := range pipe.Made(&b.took[i], &out[i]) {
				if m.Topic == "" {
					m.Topic = w.output
				}
				k := name(m.Topic, m.Key)
				now[k] = append(now[k], remade{m, &b.took[i]})
			}
		}
		places := map[string][]*kafka.Fetched{}
		for i := range b.wrote {
			m := &b.wrote[i]
			k := name(m.Topic, m.Key)
			then[k] = append(then[k], kafka.Message{Topic: m.Topic, Key: m.Key, Value: m.Value, Headers: m.Headers, TimestampMS: m.TimestampMS})
			places[k] = append(places[k], m)
		}
		for k := range now {
			p.compareKey(now[k], then[k], places[k])
		}
		for k := range then {
			if now[k] == nil {
				p.compareKey(nil, then[k], places[k])
			}
		}
	}
	return nil
}

// compareKey compares what one transaction has of a key: what is in both goes first, the rest is taken in order.
func (p *player) compareKey(now []remade, then []kafka.Message, places []*kafka.Fetched) {
	same := map[uint64][]int{}
	for i := range then {
		h := kafka.Hash(then[i].Key, then[i].Value)
		same[h] = append(same[h], i)
	}
	taken := make([]bool, len(then))
	left := slices.DeleteFunc(slices.Clone(now), func(m remade) bool {
		for _, i := range same[kafka.Hash(m.Key, m.Value)] {
			if !taken[i] && len(pipe.Differences(&then[i], &m.Message)) == 0 {
				taken[i] = true
				return true
			}
		}
		return false
	})
	for i := range then {
		switch {
		case taken[i]:
		case len(left) == 0:
			p.differs(places[i], []pipe.Difference{{Field: "records", A: "written", B: "not made"}})
		default:
			p.differs(left[0].of, pipe.Differences(&then[i], &left[0].Message))
			left = left[1:]
		}
	}
	for _, m := range left {
		p.differs(m.of, []pipe.Difference{{Field: "records", A: "not written", B: "made"}})
	}
}
