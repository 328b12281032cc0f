package herder

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/coordinator/session"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

// detailRunesMax bounds the stored text of an event.
const detailRunesMax = 1000

// eventKey is the key of a record in the topic for events.
type eventKey struct {
	Cluster   string `json:"cluster"`
	Connector string `json:"connector"`
	Slot      uint64 `json:"slot"`
}

// storedEvent is the value of such a record. Other versions read it: only add fields.
type storedEvent struct {
	// CreatedMS tells the connector from a deleted one of the same name.
	CreatedMS int64  `json:"created"`
	Number    uint64 `json:"n"`
	AtMS      int64  `json:"at"`
	Task      int32  `json:"task"`
	Worker    string `json:"worker"`
	Epoch     uint64 `json:"epoch,omitempty"`
	Kind      string `json:"event"`
	Attempt   int32  `json:"attempt,omitempty"`
	Limit     int32  `json:"max_attempts,omitempty"`
	Detail    string `json:"detail,omitempty"`
}

// EventHistory lists the events of tasks, and keeps them in Kafka for later leaders.
type EventHistory struct {
	cluster  clusterView
	kafka    *kafkaAccess
	optional optionalCluster
}

// eventStore copies the leader's events to Kafka and back. It belongs to the goroutine of keepEvents.
type eventStore struct {
	topicWriter
	cluster  clusterView
	optional optionalCluster
}

// Events returns what has happened to a connector's tasks, oldest first. It never waits for Kafka.
func (eh *EventHistory) Events(name string) (*api.Events, error) {
	if _, err := eh.cluster.connector(name); err != nil {
		return nil, err
	}
	log := eh.optional.eventLog()
	term, _ := log.Term()
	out := &api.Events{Name: name, Events: []api.Event{}, SinceUnixMS: term.Since.UnixMilli(), Restored: term.Restored}
	for _, e := range log.Events(name) {
		x := api.Event{
			AtUnixMS: e.At.UnixMilli(), Worker: e.Worker, Epoch: e.Epoch, Event: string(e.Kind),
			Attempt: e.Attempt, MaxAttempts: e.Limit, Detail: e.Detail,
		}
		if e.Task != state.PlanningHalf {
			x.Task = &e.Task
		}
		out.Events = append(out.Events, x)
	}
	return out, nil
}

// keepEvents reads the events of earlier leaders and stores new ones, while this node leads. It returns when ctx ends.
// Nothing waits for it: without Kafka, events stay in the leader's memory until Kafka is back.
func (eh *EventHistory) keepEvents(ctx context.Context, log *slog.Logger) {
	writer := topicWriter{kafka: eh.kafka, topic: eh.kafka.ownTopic("events"), config: kafka.EventsTopicConfig()}
	s := &eventStore{writer, eh.cluster, eh.optional}
	s.run(ctx, s.sync, func(err error) {
		log.Warn("cannot keep the events of tasks in Kafka, so the next leader will not know them. "+
			"Check that the brokers run, and that this node may create, read and write the topic",
			"topic", s.topic, "err", err)
	})
}

// sync restores the events once in a leadership, and stores the new ones.
func (s *eventStore) sync(ctx context.Context) error {
	events := s.optional.eventLog()
	term, leading := events.Term()
	if !leading {
		s.closeProducer()
		return nil
	}
	if !term.Restored {
		stored, err := s.read(ctx)
		if err != nil {
			return err
		}
		events.Restore(term, stored)
	}
	fresh := events.Unstored(term)
	if len(fresh) == 0 {
		return nil
	}
	if err := s.openProducer(ctx); err != nil {
		return err
	}
	// Connecting may have taken long, and a former leader must not overwrite the events of its successor.
	if fresh = events.Unstored(term); len(fresh) == 0 {
		return nil
	}
	if err := s.write(ctx, s.encode(fresh)); err != nil {
		return err
	}
	events.MarkStored(term, fresh)
	return nil
}

// connectors returns the cluster's id and its connectors by name.
func (s *eventStore) connectors() (cluster string, byName map[string]*state.Connector) {
	byName = map[string]*state.Connector{}
	s.cluster.View(func(st *state.State) {
		cluster = st.Cluster().GetClusterId()
		for _, c := range st.Connectors() {
			byName[c.Name] = c
		}
	})
	return cluster, byName
}

// read returns the stored events of the connectors that exist. It skips records that it does not understand.
func (s *eventStore) read(ctx context.Context) (map[string][]session.Event, error) {
	out := map[string][]session.Event{}
	cluster, existing := s.connectors()
	if len(existing) == 0 {
		return out, nil
	}
	k := s.kafka.brokers()
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	latest := map[eventKey]session.Event{} // as after compaction
	err = kafka.ReadToEnd(ctx, k, a, s.topic, nil, func(m kafka.Fetched) error {
		var key eventKey
		var e storedEvent
		known := json.Unmarshal(m.Key, &key) == nil && key.Cluster == cluster && existing[key.Connector] != nil &&
			json.Unmarshal(m.Value, &e) == nil && e.CreatedMS == existing[key.Connector].CreatedMS
		if known && e.Number > 0 && key.Slot == e.Number%session.MaxEvents {
			latest[key] = session.Event{
				Number: e.Number, At: time.UnixMilli(e.AtMS), Task: e.Task, Worker: e.Worker, Epoch: e.Epoch,
				Kind: session.EventKind(e.Kind), Attempt: e.Attempt, Limit: e.Limit, Detail: e.Detail,
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, kafka.ErrUnknownTopic) {
		return nil, err
	}
	for key, e := range latest {
		out[key.Connector] = append(out[key.Connector], e)
	}
	for _, list := range out {
		slices.SortFunc(list, func(a, b session.Event) int { return cmp.Compare(a.Number, b.Number) })
	}
	return out, nil
}

// encode makes the records of events. It leaves out connectors that were deleted meanwhile.
func (s *eventStore) encode(events map[string][]session.Event) (out []kafka.Message) {
	cluster, existing := s.connectors()
	earlier := map[string][]map[string]string{} // an event may be older than the last change of its config
	s.cluster.View(func(st *state.State) {
		for _, change := range st.History() {
			if events[change.Name] != nil && len(change.Before) > 0 {
				earlier[change.Name] = append(earlier[change.Name], change.Before)
			}
		}
	})
	for name, list := range events {
		c := existing[name]
		if c == nil {
			continue
		}
		var hide *strings.Replacer
		for _, e := range list {
			if e.Detail != "" {
				if hide == nil {
					hide = passwordHider(append(earlier[name], c.Config))
				}
				e.Detail = cutText(hide.Replace(e.Detail), detailRunesMax)
			}
			// Strings and numbers always encode.
			key, _ := json.Marshal(eventKey{cluster, name, e.Number % session.MaxEvents})
			value, _ := json.Marshal(storedEvent{
				CreatedMS: c.CreatedMS, Number: e.Number, AtMS: e.At.UnixMilli(), Task: e.Task, Worker: e.Worker,
				Epoch: e.Epoch, Kind: string(e.Kind), Attempt: e.Attempt, Limit: e.Limit, Detail: e.Detail,
			})
			out = append(out, kafka.Message{Topic: s.topic, Key: key, Value: value})
		}
	}
	return out
}

// secretKey matches the names of keys that may hold a secret.
var secretKey = regexp.MustCompile(`(?i)pass|pwd|secret|token|credential|auth|jaas|key$|headers|url|\.env\.|command$`)

// secretMin is the length of the shortest secret that is hidden. Replacing a value such as 1 would garble the text.
const secretMin = 4

// passwordHider hides the secrets that configs contain literally. Workers hide only the values of references.
func passwordHider(configs []map[string]string) *strings.Replacer {
	const hidden = "[hidden]"
	swaps := map[string]string{}
	for _, given := range configs {
		for key, shown := range config.Shown(given) {
			value := given[key]
			if len(value) < secretMin || shown == value || shown == hidden && !secretKey.MatchString(key) {
				continue
			}
			swaps[value] = shown
			if u, err := url.Parse(strings.TrimPrefix(value, "jdbc:")); err == nil {
				if password, _ := u.User.Password(); len(password) >= secretMin {
					swaps[password] = hidden
				}
			}
		}
	}
	var pairs []string
	// Longer values first: one may begin with another.
	for _, value := range slices.SortedFunc(maps.Keys(swaps), func(a, b string) int { return len(b) - len(a) }) {
		pairs = append(pairs, value, swaps[value])
	}
	return strings.NewReplacer(pairs...)
}
