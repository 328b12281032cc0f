package herder

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/browse"
)

// Limits of following a key (I8).
const (
	trailHops    = 16 // topics that are searched
	trailRecords = 20 // of each topic
	trailTime    = 20 * time.Second
	searchTime   = 12 * time.Second // of that, for the topics
	searchAtOnce = 2
)

// hop is a topic on the way of a key, with what was found there.
type hop struct {
	api.TrailHop
	found []kafka.Fetched
	shown []api.TopicRecord
}

// TrailQuery says which records Follow looks for.
type TrailQuery struct {
	Key string
	// Since is a time or an age; empty: the search goes backwards from the newest record.
	Since string
	// Quick searches a large topic only in the partition that the key's hash selects.
	Quick bool
}

// KeyFollower follows the records of one key through topics and connectors to their targets.
type KeyFollower struct {
	cluster clusterView
	kafka   *kafkaAccess
	topics  *TopicReader
	status  *StatusReader
}

// Follow finds the records of a key in all topics of the pipeline that a topic belongs to, and its row in the targets
// of sinks that can be asked.
func (kf *KeyFollower) Follow(ctx context.Context, topic string, in TrailQuery, all bool) (*api.Trail, error) {
	w, key := kf.cluster.wired(), in.Key
	if key == "" {
		return nil, fault.New(fault.Invalid, "key is missing: the key of a record, or the primary key of a row")
	}
	if !all && !w.used(topic) {
		return nil, fault.New(fault.NotFound, "No connector uses topic %s; the records of other topics need the role admin", topic)
	}
	ctx, cancel := context.WithTimeout(ctx, trailTime)
	defer cancel()
	leave, err := kf.topics.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	hops := w.pipeline(topic)
	search, stop := context.WithTimeout(ctx, searchTime)
	defer stop()
	g := errgroup.Group{}
	g.SetLimit(searchAtOnce)
	for _, x := range hops {
		g.Go(func() error {
			if err := kf.search(search, w, x, in); err != nil {
				if x.Topic == topic && fault.KindOf(err) != fault.Internal {
					return err // what was asked for is wrong
				}
				x.Error = err.Error()
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	out := &api.Trail{
		Key: key, Hops: []api.TrailHop{}, Steps: kf.steps(ctx, w, hops), Rows: kf.targets(ctx, w, hops, key),
	}
	for _, x := range hops {
		out.Hops = append(out.Hops, x.TrailHop)
	}
	return out, nil
}

// pipeline lists the topics that data of a topic comes from and goes to, in the order of the flow; dead letters last.
func (w wired) pipeline(topic string) []*hop {
	order := []string{topic}
	add := func(at int, t string) bool {
		if t == "" || len(order) >= trailHops || slices.Contains(order, t) {
			return false
		}
		order = slices.Insert(order, at, t)
		return true
	}
	// Back to the sources: functions read what they write from elsewhere.
	for i := 0; i < len(order); i++ {
		for _, name := range w.writers[order[i]] {
			for _, in := range w.inputs(name) {
				if add(i, in) {
					i = -1 // look at the new ones first
					break
				}
			}
			if i < 0 {
				break
			}
		}
	}
	// And on, to what functions make of each.
	for i := 0; i < len(order); i++ {
		for _, name := range w.readers[order[i]] {
			for t, writers := range w.writers {
				if slices.Contains(writers, name) {
					add(len(order), t)
				}
			}
		}
	}
	var out []*hop
	for _, t := range order {
		out = append(out, &hop{
			Topic: t, Connectors: orEmpty(w.writers[t]),
			DeadLetters: len(w.dead[t]) > 0,
		})
	}
	for t, names := range w.dead {
		used := slices.ContainsFunc(names, func(name string) bool {
			return slices.ContainsFunc(order, func(x string) bool {
				return slices.Contains(w.readers[x], name) ||
					slices.Contains(w.writers[x], name)
			})
		})
		if used && !slices.Contains(order, t) && len(out) < 2*trailHops {
			out = append(out, &hop{Topic: t, Connectors: names, DeadLetters: true})
		}
	}
	return out
}

// inputs are the topics that a transform reads; none for other connectors.
func (w wired) inputs(name string) (out []string) {
	for t, readers := range w.readers {
		if slices.Contains(readers, name) {
			out = append(out, t)
		}
	}
	slices.Sort(out)
	return out
}

// search finds the newest records of a key in a topic.
func (kf *KeyFollower) search(ctx context.Context, w wired, x *hop, in TrailQuery) error {
	r, err := kf.kafka.readingOf(w, x.Topic, "")
	if err != nil {
		return err
	}
	view, err := browse.NewViewer(r.convert)
	if err != nil {
		return err
	}
	a, err := kafka.NewAdmin(ctx, r.kafka)
	if err != nil {
		return err
	}
	defer a.Close()
	q := browse.Query{
		Topic: x.Topic, Partition: -1, Limit: trailRecords, Bytes: pageBytes, Match: view.ByKey(in.Key),
		Batches: true,
	}
	if in.Quick {
		// After an error, the search of all partitions tells what is wrong.
		if home, err := view.Home(ctx, r.kafka, a, x.Topic, in.Key); err == nil && home >= 0 {
			q.Partition, x.OnlyPartition = home, &home
		}
	}
	if in.Since != "" {
		q.Forward = true
		if q.From, err = startOf(ctx, a, x.Topic, in.Since); err != nil {
			return err
		}
	}
	page, err := browse.Read(ctx, r.kafka, a, q)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil // Complete stays false
	}
	if err != nil {
		return err
	}
	x.found, x.Found = page.Records, len(page.Records)
	x.Complete, x.ReachedUnixMS = page.Next == nil, page.ReachedMS
	for i := range page.Records {
		x.shown = append(x.shown, view.View(&page.Records[i]))
	}
	return nil
}

// steps puts the records of all hops in the order of time.
func (kf *KeyFollower) steps(ctx context.Context, w wired, hops []*hop) []api.TrailStep {
	out := []api.TrailStep{}
	at := kf.commits(ctx, w, hops)
	for _, x := range hops {
		for i, r := range x.shown {
			s := api.TrailStep{Record: r, AtUnixMS: r.TimestampMS}
			place := api.Place{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
			c, known := at[place]
			if known {
				s.AtUnixMS, s.Exact = c.at, true
			}
			before := int64(0)
			if r.Failure != nil && r.Failure.Origin.Offset >= 0 {
				s.Of = &r.Failure.Origin
				s.AtUnixMS = max(s.AtUnixMS, at[*s.Of].at) // a letter has the timestamp of its record, not of its commit
			} else {
				s.Of = c.origin(&x.found[i], x, at, hops)
			}
			if s.Of != nil {
				before = at[*s.Of].at
			} else if len(r.Rows) > 0 && !slices.ContainsFunc(r.Headers,
				func(h api.RecordHeader) bool { return h.Name == "snapshot" }) {
				before = r.Rows[0].ChangedUnixMS // in the database
			}
			if known && before > 0 {
				took := max(0, c.at-before)
				s.TookMS = &took
			}
			out = append(out, s)
		}
	}
	order := func(topic string) int { return slices.IndexFunc(hops, func(x *hop) bool { return x.Topic == topic }) }
	slices.SortStableFunc(out, func(a, b api.TrailStep) int {
		return cmp.Or(cmp.Compare(a.AtUnixMS, b.AtUnixMS), cmp.Compare(order(a.Record.Topic), order(b.Record.Topic)),
			cmp.Compare(a.Record.Partition, b.Record.Partition), cmp.Compare(a.Record.Offset, b.Record.Offset))
	})
	return out
}

// targets asks the sinks that read the hops for the row of the key.
func (kf *KeyFollower) targets(ctx context.Context, w wired, hops []*hop, key string) []api.TargetRow {
	out := []api.TargetRow{}
	for _, x := range hops {
		if len(x.found) == 0 || x.DeadLetters {
			continue
		}
		for _, name := range w.readers[x.Topic] {
			c := w.connector(name)
			p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
			if !ok || p.Find == nil {
				continue
			}
			row := api.TargetRow{Connector: name, Fields: []api.FieldValue{}, Behind: -1}
			if err := kf.target(ctx, c, p, x.newest(), key, &row); err != nil {
				row.Error = config.NewRedactor(c.Config).Error(err).Error()
			} else {
				row.Error = kf.rejection(w, hops, name, map[string]bool{})
			}
			out = append(out, row)
		}
	}
	return out
}

// target reads the row that a record leads to, and how far the sink is from that record.
func (kf *KeyFollower) target(
	ctx context.Context, c *state.Connector, p *connectors.Plugin, m kafka.Fetched, key string, row *api.TargetRow,
) error {
	v, resolved, problems := config.Parse(config.Full(p), c.Config)
	if len(problems) > 0 {
		return fault.New(fault.Invalid, "the config of connector %s is not valid here: %s", c.Name, problems[0].Message)
	}
	if s, err := kf.kafka.storedBy(c); err == nil && s.group != nil {
		if list, err := s.group.Read(ctx); err == nil {
			for _, o := range list {
				if o.Topic == m.Topic && o.Partition == m.Partition {
					row.Behind = max(0, m.Offset+1-o.Next)
				}
			}
		}
	}
	dec, err := convert.NewDecoder(convertersOf(p, v))
	if err != nil {
		return err
	}
	records, err := dec.Decode(nil, tableevent.Unwrap(m))
	if err != nil {
		return err
	}
	start, stop := smt.Plugins(ctx, c.Name, nil, nil)
	defer stop()
	chain, err := smt.New(smt.WithoutStage(resolved),
		smt.Options{Unfold: convert.NewUnfolder(), Fold: (&convert.Folder{Rows: p.Rows}).Fold, Start: start})
	if err != nil {
		return err
	}
	for i := range records {
		if records[i].Topic != m.Topic {
			records[i].Origin = m.Topic
		}
		if len(records) > 1 && !browse.Changes(records[i].Value, browse.KeyIn(&m, key)) {
			continue // another row of the same message
		}
		keep, err := sees(chain, p, &records[i])
		if err != nil || !keep {
			return err
		}
		found, err := p.Find(ctx, resolved, &records[i])
		if err != nil {
			return err
		}
		if found == nil {
			continue
		}
		row.Table = found.Table
		for _, col := range found.Columns {
			cell := browse.CellOf(col.Value)
			row.Fields = append(row.Fields, api.FieldValue{Name: col.Name, Type: col.Type, Key: col.Key, After: &cell})
		}
		return nil
	}
	return nil
}

// sees makes of a record what the sink sees; false: its transforms drop it.
func sees(chain *smt.Chain, p *connectors.Plugin, r *record.Record) (bool, error) {
	if chain != nil {
		return chain.Apply(r)
	}
	return true, (&convert.Folder{Rows: p.Rows}).Fold(r)
}
