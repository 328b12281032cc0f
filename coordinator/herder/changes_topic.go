package herder

import (
	"context"
	"encoding/json"
	"log/slog"
	"slices"

	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// changesReadMax is how many of the topic's latest records a leader reads, five times as many as the state keeps.
	// If other clusters have written more since, the leader writes its changes again, with the same keys.
	changesReadMax = 10_000
	// changeBytesMax keeps a record below Kafka's default limit. A rejected record would block all later changes.
	changeBytesMax = 512 << 10
)

// changeKey is the key of a record in the topic for the history. The number alone is not unique: one request can
// restart several connectors, and numbers repeat in clusters that share the topic or were restored from a backup.
type changeKey struct {
	ID       uint64 `json:"id"`
	Name     string `json:"name"`
	AtUnixMS int64  `json:"at_unix_ms"`
}

func keyOfChange(c *commandv1.Change) changeKey {
	return changeKey{c.Index, cutText(c.Name, detailRunesMax), c.AtUnixMs}
}

// storedChange is the value of such a record. Other tools read it: only add fields.
type storedChange struct {
	api.Change
	Cluster string `json:"cluster"`
	// Truncated is true if the diff was too large, and its values are shortened or it is left out.
	Truncated bool `json:"truncated,omitempty"`
}

// changeStore copies the history from the cluster's state to Kafka. It belongs to the goroutine of keepChanges.
type changeStore struct {
	topicWriter
	cluster  clusterView
	optional optionalCluster
	log      *slog.Logger
	// stored are the changes that the topic had during term. It is nil if the topic must be read first.
	stored map[changeKey]bool
	term   session.Term
	// newest is the last change of the history when the topic was last complete.
	newest *commandv1.Change
	// waiting is the oldest change that an attempt has failed to store.
	waiting *changeKey
}

// keepChanges writes each change of the history to a topic, while this node leads. It returns when ctx ends. Nothing
// waits for it: the state keeps the latest changes, and any later leader writes those that the topic lacks.
func (ch *ChangeHistory) keepChanges(ctx context.Context, log *slog.Logger) {
	s := &changeStore{
		cluster: ch.cluster, optional: ch.optional, log: log,
		kafka: ch.kafka, topic: ch.kafka.ownTopic("history"), config: kafka.HistoryTopicConfig(),
	}
	s.run(ctx, s.sync, func(err error) {
		log.Warn("cannot copy the cluster's history to Kafka, so only the latest changes are kept. "+
			"Check that the brokers run, and that this node may create, read and write the topic",
			"topic", s.topic, "err", err)
	})
}

// sync writes the changes that the topic lacks.
func (s *changeStore) sync(ctx context.Context) error {
	term, leading := s.optional.eventLog().Term()
	if !leading || !term.Since.Equal(s.term.Since) {
		s.closeProducer()
		s.term, s.stored, s.newest, s.waiting = term, nil, nil, nil
	}
	var cluster string
	var history []*commandv1.Change
	s.cluster.View(func(st *state.State) { cluster, history = st.Cluster().GetClusterId(), st.History() })
	if !leading || len(history) == 0 || history[len(history)-1] == s.newest {
		return nil
	}
	s.watchWaiting(history)
	if err := s.store(ctx, cluster, history); err != nil {
		s.stored = nil // Kafka may have stored some of the records
		return err
	}
	s.stored = make(map[changeKey]bool, len(history))
	for _, c := range history {
		s.stored[keyOfChange(c)] = true
	}
	s.newest, s.waiting = history[len(history)-1], nil
	return nil
}

// watchWaiting notes the oldest change that may be missing in the topic, and warns when the state has dropped it.
func (s *changeStore) watchWaiting(history []*commandv1.Change) {
	if s.waiting != nil {
		if !slices.ContainsFunc(history, func(c *commandv1.Change) bool { return keyOfChange(c) == *s.waiting }) {
			s.log.Warn("the topic may lack changes: the cluster's state dropped them while Kafka was not writable",
				"topic", s.topic, "from_change", s.waiting.ID, "before_change", history[0].Index)
			s.waiting = nil
		}
		return
	}
	if i := slices.IndexFunc(history, func(c *commandv1.Change) bool { return !s.stored[keyOfChange(c)] }); i >= 0 {
		key := keyOfChange(history[i])
		s.waiting = &key
	}
}

func (s *changeStore) store(ctx context.Context, cluster string, history []*commandv1.Change) error {
	if err := s.openProducer(ctx); err != nil {
		return err
	}
	if s.stored == nil {
		if err := s.readKeys(ctx); err != nil {
			return err
		}
	}
	var fresh []kafka.Message
	for _, c := range history {
		if key := keyOfChange(c); !s.stored[key] {
			encoded, _ := json.Marshal(key) // strings and numbers always encode
			fresh = append(fresh, kafka.Message{Topic: s.topic, Key: encoded, Value: encodeChange(cluster, c)})
		}
	}
	// A former leader may still write here. Its records equal those of its successor, so it needs no fencing.
	return s.write(ctx, fresh)
}

// readKeys reads which changes the topic has. It skips records that it does not understand.
func (s *changeStore) readKeys(ctx context.Context) error {
	k := s.kafka.brokers()
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return err
	}
	defer a.Close()
	from, err := a.ListOffsets(ctx, s.topic, kafka.Earliest)
	if err != nil {
		return err
	}
	end, err := a.ListOffsets(ctx, s.topic, kafka.Latest)
	if err != nil {
		return err
	}
	for partition := range from {
		from[partition] = max(from[partition], end[partition]-changesReadMax)
	}
	s.stored = map[changeKey]bool{}
	return kafka.ReadRange(ctx, k, kafka.ConsumerOptions{}, from, end, func(m kafka.Fetched) error {
		var key changeKey
		if json.Unmarshal(m.Key, &key) == nil {
			s.stored[key] = true
		}
		return nil
	})
}

// encodeChange returns a change as REST shows it, without secrets, in at most changeBytesMax.
func encodeChange(cluster string, c *commandv1.Change) []byte {
	out := storedChange{Change: changeOf(c), Cluster: cluster}
	value, _ := json.Marshal(out) // strings and numbers always encode
	if len(value) <= changeBytesMax {
		return value
	}
	out.Truncated = true
	out.Name, out.Detail = cutText(out.Name, detailRunesMax), cutText(out.Detail, detailRunesMax)
	for _, d := range out.Diff {
		for _, text := range []*string{d.Old, d.New} {
			if text != nil {
				*text = cutText(*text, detailRunesMax)
			}
		}
	}
	if value, _ = json.Marshal(out); len(value) > changeBytesMax {
		out.Diff = []api.KeyChange{}
		value, _ = json.Marshal(out)
	}
	return value
}
