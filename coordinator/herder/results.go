package herder

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// Prover compares the tables of pipelines on the leader.
type Prover interface {
	StartCheck(ctx context.Context, pipeline string, in api.StartCheck) (*api.Check, error)
	Check(pipeline, id string) (*api.Check, error)
	StopCheck(pipeline, id string) error
	// Findings returns the problems of a sink's tables. It must not call the herder.
	Findings(sink string) []health.Problem
}

// SetProver must be called before the first request.
func (cr *ComparisonRunner) SetProver(p Prover) { cr.comparisons.prover = p }

// Prover returns nil if this node has none.
func (cr *ComparisonRunner) Prover() Prover { return cr.comparisons.prover }

// Results returns the store for the results of comparisons.
func (cr *ComparisonRunner) Results() *Results { return &cr.comparisons.results }

// Results is a map that each leader passes to the next through a compacted topic. No method waits for Kafka.
type Results struct {
	mu   sync.Mutex // guards: all fields
	term ResultsTerm
	// restored has all known values, and unstored those that Kafka lacks. nil deletes a key.
	restored, unstored map[string][]byte
}

// ResultsTerm describes this node's leadership.
type ResultsTerm struct {
	// Since is zero if the node does not lead.
	Since time.Time
	// Restored is set once the values of earlier leaders are read. Settled is also set after some failed attempts.
	Restored, Settled bool
}

// Term returns the present leadership.
func (r *Results) Term() ResultsTerm {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term
}

// Put stores a value soon. nil deletes the key.
func (r *Results) Put(key string, value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unstored == nil {
		r.unstored = map[string][]byte{}
	}
	r.unstored[key] = value
	if value == nil {
		delete(r.restored, key)
	} else if r.restored != nil {
		r.restored[key] = value
	}
}

// IsStored reports whether Kafka has the last value of a key.
func (r *Results) IsStored(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, waits := r.unstored[key]
	return !waits
}

// Restored returns the values under a prefix, once those of earlier leaders are read.
func (r *Results) Restored(prefix string) map[string][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := maps.Clone(r.restored)
	maps.DeleteFunc(out, func(key string, _ []byte) bool { return !strings.HasPrefix(key, prefix) })
	return out
}

func (r *Results) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// KeepResults restores and stores the Results while this node leads. It returns when ctx ends.
func (cr *ComparisonRunner) KeepResults(ctx context.Context, log *slog.Logger) {
	writer := topicWriter{kafka: cr.kafka, topic: cr.kafka.ownTopic("comparisons"), config: kafka.HistoryTopicConfig()}
	s := &resultStore{writer, cr.Results(), cr.cluster, cr.optional, &cr.comparisons}
	s.run(ctx, s.sync, func(err error) {
		s.locked(func() { s.term.Settled = !s.term.Since.IsZero() })
		log.Warn("cannot keep the results of comparisons in Kafka, so the next leader will not know them. "+
			"Check that the brokers run, and that this node may create, read and write the topic",
			"topic", s.topic, "err", err)
	})
}

// resultStore copies the Results to Kafka and back. Its keys there begin with the cluster's id.
type resultStore struct {
	topicWriter
	*Results
	cluster     clusterView
	optional    optionalCluster
	comparisons *comparisons
}

func (s *resultStore) sync(ctx context.Context) error {
	now, leading := s.optional.eventLog().Term()
	var batch map[string][]byte
	s.locked(func() {
		if !leading {
			s.term, s.restored, s.unstored = ResultsTerm{}, nil, nil
		} else if !s.term.Since.Equal(now.Since) {
			s.term, s.restored = ResultsTerm{Since: now.Since}, nil
		}
		batch = maps.Clone(s.unstored)
	})
	var prefix string
	s.cluster.View(func(st *state.State) { prefix = st.Cluster().GetClusterId() + "/" })
	switch {
	case !leading:
		s.closeProducer()
		return nil
	case !s.Term().Restored:
		return s.restore(ctx, prefix)
	case len(batch) == 0:
		return nil
	case s.producer == nil:
		return s.openProducer(ctx) // this may take long, so the next call checks the leadership again
	}
	var messages []kafka.Message
	for key, value := range batch {
		messages = append(messages, kafka.Message{Topic: s.topic, Key: []byte(prefix + key), Value: value})
	}
	if err := s.write(ctx, messages); err != nil {
		return err
	}
	s.locked(func() {
		for key, value := range batch {
			if slices.Equal(s.unstored[key], value) {
				delete(s.unstored, key)
			}
		}
	})
	return nil
}

func (s *resultStore) restore(ctx context.Context, prefix string) error {
	k := s.kafka.brokers()
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return err
	}
	defer a.Close()
	values := map[string][]byte{}
	err = kafka.ReadToEnd(ctx, k, a, s.topic, nil, func(m kafka.Fetched) error {
		if key, own := strings.CutPrefix(string(m.Key), prefix); own && m.Value != nil {
			values[key] = slices.Clone(m.Value)
		} else if own {
			delete(values, key)
		}
		return nil
	})
	if err != nil && !errors.Is(err, kafka.ErrUnknownTopic) {
		return err
	}
	s.locked(func() { s.restored = values })
	s.comparisons.restore()
	s.locked(func() { s.term.Restored, s.term.Settled = true, true })
	return nil
}

const (
	comparisonKey = "comparison/"
	// comparisonBytesMax keeps a stored comparison below Kafka's default limit for a message.
	comparisonBytesMax = 900 << 10
	differencesStored  = 100
)

// store saves a comparison for later leaders. It leaves out values, because a connector may mask them before Kafka.
func (c *comparisons) store(x api.Comparison) {
	if x.State == "running" {
		x.State, x.Error = "failed", "the leader has changed or restarted; start the comparison again"
	}
	for i := range x.Reports {
		r := &x.Reports[i]
		r.Differences = slices.Clone(r.Differences[:min(len(r.Differences), differencesStored)])
		for j := range r.Differences {
			d := &r.Differences[j]
			d.Columns = slices.Clone(d.Columns)
			for k, pair := range d.Columns {
				d.Columns[k] = api.ColumnPair{Column: pair.Column, Hidden: true}
			}
		}
	}
	x.Remarks = append(x.Remarks, "an earlier leader has stored this result, with only the first rows and no values")
	value, _ := json.Marshal(x) // strings and numbers always encode
	for len(value) > comparisonBytesMax && len(x.Reports) > 0 {
		x.State, x.Error = "failed", "the result was too large to store completely; start the comparison again"
		x.Reports = x.Reports[:len(x.Reports)/2]
		value, _ = json.Marshal(x)
	}
	if len(value) <= comparisonBytesMax {
		c.results.Put(comparisonKey+x.ID, value)
	}
}

// restore adds the comparisons of earlier leaders.
func (c *comparisons) restore() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, value := range c.results.Restored(comparisonKey) {
		x := &comparison{rows: func() int64 { return 0 }, stop: func() {}}
		known := func(o *comparison) bool { return o.out.ID == x.out.ID }
		if json.Unmarshal(value, &x.out) == nil && !slices.ContainsFunc(c.all, known) {
			c.all = append(c.all, x)
		}
	}
	slices.SortStableFunc(c.all, func(a, b *comparison) int { return int(a.out.StartedUnixMS - b.out.StartedUnixMS) })
}
