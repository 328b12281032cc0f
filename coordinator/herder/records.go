package herder

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/browse"
	"github.com/millrace/millrace/internal/kafka/dlq"
	"github.com/millrace/millrace/internal/kafka/kafkaconf"
)

// Limits of a request that reads topics (I8).
const (
	pageRecords    = 50
	pageRecordsMax = 500
	pageBytes      = 64 << 20
	pageTime       = 10 * time.Second
	// readersMost is how many such requests read at a time; the others wait.
	readersMost = 4
)

// wired is what connectors do with topics.
type wired struct {
	all []*state.Connector
	// writers, readers and dead are connectors by topic; dead those that write their dead letters there.
	writers, readers, dead map[string][]string
}

func (cv clusterView) wired() wired {
	w := wired{dead: map[string][]string{}}
	cv.View(func(s *state.State) { w.all = s.Connectors() })
	w.writers, w.readers = wiring(w.all)
	for _, c := range w.all {
		if t := c.Config[config.DeadTopic]; t != "" {
			note(w.dead, c.Name, []string{t})
			w.writers[t] = slices.DeleteFunc(w.writers[t], func(name string) bool { return name == c.Name })
		}
	}
	return w
}

func (w wired) connector(name string) *state.Connector {
	for _, c := range w.all {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// used reports whether a connector writes or reads a topic.
func (w wired) used(topic string) bool {
	return len(w.writers[topic])+len(w.readers[topic])+len(w.dead[topic]) > 0
}

// TopicReader lists topics and reads their records. It limits the requests that read at one time.
type TopicReader struct {
	cluster clusterView
	kafka   *kafkaAccess
	// reads has room for requests that read topics.
	reads chan struct{}
}

// TopicUsers returns the connectors that read a topic, and those that write records or dead letters to it.
func (tr *TopicReader) TopicUsers(topic string) (readers, writers []string) {
	w := tr.cluster.wired()
	return w.readers[topic], slices.Concat(w.writers[topic], w.dead[topic])
}

// reading is how a topic is read: the brokers, with the login of the connector whose topic it is, and its converters.
type reading struct {
	kafka     kafka.Config
	connector string
	convert   convert.Config
}

// readingOf finds how to read a topic. A connector that reads it knows best what is in it, then one that writes it.
func (ka *kafkaAccess) readingOf(w wired, topic, connector string) (reading, error) {
	out := reading{kafka: ka.brokers()}
	candidates := slices.Concat(w.readers[topic], w.writers[topic], w.dead[topic])
	if connector != "" {
		if w.connector(connector) == nil {
			return out, notFound(connector)
		}
		candidates = []string{connector}
	}
	for _, name := range candidates {
		c := w.connector(name)
		p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
		if !ok || p.Kind == connectors.KindTransform && connector == "" && len(candidates) > 1 {
			continue // functions get bytes, whatever they are
		}
		v, resolved, problems := config.Parse(config.Full(p), c.Config)
		if len(problems) > 0 {
			if connector != "" {
				return out, fault.New(fault.Invalid, "The config of connector %s is not valid here: %v", name,
					configdef.AsError(problems))
			}
			continue
		}
		client, err := kafkaconf.ForConnector(out.kafka, v, p.Kind)
		if err != nil {
			return out, err
		}
		out.kafka = client
		if p.Adapt != nil {
			own := *p
			p.Adapt(&own, resolved)
			p = &own
		}
		out.connector, out.convert = name, convertersOf(p, v)
		return out, nil
	}
	return out, nil
}

// enter waits for its turn to read topics.
func (tr *TopicReader) enter(ctx context.Context) (leave func(), err error) {
	select {
	case tr.reads <- struct{}{}:
		return func() { <-tr.reads }, nil
	case <-ctx.Done():
		return nil, fault.New(fault.Unavailable, "%d other requests are reading topics: try again in a moment", readersMost)
	}
}

// ListTopics lists the topics, with the connectors that write and read them. all: also those that no connector uses.
func (tr *TopicReader) ListTopics(ctx context.Context, all bool) ([]api.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	a, err := kafka.NewAdmin(ctx, tr.kafka.brokers())
	if err != nil {
		return nil, err
	}
	defer a.Close()
	sizes, err := a.TopicSizes(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list topics: %w", err)
	}
	w, out := tr.cluster.wired(), []api.Topic{}
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if all && !strings.HasPrefix(name, "__") || w.used(name) {
			out = append(out, api.Topic{
				Name: name, Partitions: sizes[name],
				WrittenBy: orEmpty(w.writers[name]), ReadBy: orEmpty(w.readers[name]), DeadLettersOf: orEmpty(w.dead[name]),
			})
		}
	}
	return out, nil
}

// Records returns a page of a topic. all: the topic may also be one that no connector uses.
func (tr *TopicReader) Records(ctx context.Context, topic string, in api.RecordsQuery, all bool) (*api.Records, error) {
	w := tr.cluster.wired()
	if !all && !w.used(topic) {
		return nil, fault.New(fault.NotFound, "No connector uses topic %s; the records of other topics need the role admin", topic)
	}
	r, err := tr.kafka.readingOf(w, topic, in.Connector)
	if err != nil {
		return nil, err
	}
	view, err := browse.NewViewer(r.convert)
	if err != nil {
		return nil, fault.New(fault.Invalid, "The converters of connector %s cannot be used: %v", r.connector, err)
	}
	ctx, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	leave, err := tr.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	a, err := kafka.NewAdmin(ctx, r.kafka)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	q, err := queryOf(ctx, a, topic, in)
	if err != nil {
		return nil, err
	}
	var replayed dlq.Replayed
	if len(w.dead[topic]) > 0 {
		if replayed, err = dlq.ReadReplayed(ctx, tr.kafka.brokers(), tr.kafka.OffsetsTopic, topic); err != nil {
			return nil, err
		}
	}
	q.Match = matching(view, in)
	page, err := browse.Read(ctx, r.kafka, a, q)
	if err != nil {
		return nil, err
	}
	out := &api.Records{
		Topic: topic, Connector: r.connector, Records: []api.TopicRecord{}, Partitions: []api.TopicSpan{},
		Next: cursor{q.Forward, page.Next}.String(), Limited: page.Limited, LookedAt: page.Looked,
		ReachedUnixMS: page.ReachedMS,
	}
	for _, n := range slices.Sorted(maps.Keys(page.First)) {
		out.Partitions = append(out.Partitions, api.TopicSpan{Partition: n, First: page.First[n], End: page.End[n]})
	}
	for i := range page.Records {
		shown := view.View(&page.Records[i])
		if shown.Failure != nil {
			shown.Failure.Replayed = replayed.Has(shown.Partition, shown.Offset)
		}
		out.Records = append(out.Records, shown)
	}
	return out, nil
}

// matching is what a query wants of a record; nil: nothing.
func matching(view *browse.Viewer, in api.RecordsQuery) func(*kafka.Fetched) bool {
	var byKey func(*kafka.Fetched) bool
	if in.Key != "" {
		byKey = view.ByKey(in.Key)
	}
	if in.Cause == "" {
		return byKey
	}
	return func(m *kafka.Fetched) bool {
		l := dlq.Of(*m)
		return l.Cause() == in.Cause && (byKey == nil || byKey(m))
	}
}

// cursor is where a page begins, as clients give it back.
type cursor struct {
	Forward bool            `json:"f,omitempty"`
	At      map[int32]int64 `json:"at"`
}

// String writes it; empty: there is no page.
func (c cursor) String() string {
	if c.At == nil {
		return ""
	}
	b, _ := json.Marshal(c) // numbers
	return base64.RawURLEncoding.EncodeToString(b)
}

// queryOf reads what a request asks for.
func queryOf(ctx context.Context, a *kafka.Admin, topic string, in api.RecordsQuery) (q browse.Query, err error) {
	q = browse.Query{Topic: topic, Partition: -1, Limit: in.Limit, Bytes: pageBytes}
	if q.Limit == 0 {
		q.Limit = pageRecords
	}
	if q.Limit < 1 || q.Limit > pageRecordsMax {
		return q, fault.New(fault.Invalid, "limit is %d, but must be from 1 to %d", in.Limit, pageRecordsMax)
	}
	if in.Partition != nil {
		q.Partition = *in.Partition
	}
	if in.Cursor != "" {
		var c cursor
		b, err := base64.RawURLEncoding.DecodeString(in.Cursor)
		if err != nil || json.Unmarshal(b, &c) != nil {
			return q, fault.New(fault.Invalid, "cursor is invalid: use the value of next from the previous page")
		}
		q.Forward, q.From = c.Forward, c.At
		return q, nil
	}
	if in.From != "" {
		q.Forward = true
		q.From, err = startOf(ctx, a, topic, in.From)
	}
	return q, err
}

var wholeNumber = regexp.MustCompile(`^[0-9]+$`)

// startOf finds the offsets for a place in time or in the partitions.
func startOf(ctx context.Context, a *kafka.Admin, topic, from string) (map[int32]int64, error) {
	out := map[int32]int64{}
	if from == "earliest" {
		return out, nil
	}
	if wholeNumber.MatchString(from) {
		n, err := strconv.ParseInt(from, 10, 64)
		if err != nil {
			return nil, fault.New(fault.Invalid, "from: %s is larger than any offset", from)
		}
		all, err := a.ListOffsets(ctx, topic, kafka.Earliest)
		if err != nil {
			return nil, browse.Unknown(topic, err)
		}
		for tp := range all {
			out[tp.Partition] = n
		}
		return out, nil
	}
	at, err := time.Parse(time.RFC3339, from)
	if ago, bad := time.ParseDuration(from); bad == nil && ago >= 0 {
		at, err = time.Now().Add(-ago), nil
	}
	if err != nil {
		return nil, fault.New(fault.Invalid, "from is %q, but must be earliest, an offset, a time such as 2026-01-31T12:00:00Z, or an age such as 2h", from)
	}
	found, err := a.ListOffsets(ctx, topic, at.UnixMilli())
	if err != nil {
		return nil, browse.Unknown(topic, err)
	}
	for tp, n := range found {
		if n < 0 { // nothing is as young
			n = 1 << 62
		}
		out[tp.Partition] = n
	}
	return out, nil
}
