package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/failed"
	"github.com/millrace/millrace/internal/function/hosting"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/internal/pipeline/remask"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/deadletter"
)

// Settings are the framework's keys of a connector's config, parsed.
type Settings struct {
	// Linger is how long a transaction waits for more once it has something; 0: it takes what is there.
	Linger time.Duration
	// MaxRecords and MaxBytes bound a transaction (I8).
	MaxRecords, MaxBytes int
	// Whole has transactions hold whole ones of the source.
	Whole bool
	// Stream is a source's stream topic; empty: each table has its own topic.
	Stream string
	// Readers are the routes from Stream to its sinks, and Lead bounds a load's lead on them.
	Readers []string
	Lead    pacing.Limits
	// AtLeastOnce has a source write without transactions.
	AtLeastOnce bool
	// Topics or TopicsRegex are the input of sinks and transforms.
	Topics      []string
	TopicsRegex *regexp.Regexp
	Group       string
	// FromLatest begins a group without offsets at the end rather than at the start.
	FromLatest  bool
	Creation    Creation
	Dead        deadletter.Policy
	DeadTopic   kafka.TopicConfig
	Retry       deadletter.Retry
	Compression string
	// Ledger is the topic of the ledger; empty: the task keeps none.
	Ledger string
	// OffsetsEnd: the source forgets offsets when it is done with what they are of, so there may be none again.
	OffsetsEnd bool
	// Helpers is that of the plugin.
	Helpers bool
	// Transform changes a record in place before it is written or put; false: it is dropped. nil: there is none.
	Transform func(*record.Record) (bool, error)
	// Recoded: a sink's task gets bytes that differ from its messages, so dead letters cannot use what it rejects.
	Recoded bool
	// TrimChar is the key config.TrimChar of a sink.
	TrimChar bool

	// Tables, Late, Events, Truncations, ParkSecret and ParkSteps are the keys for stream topics in
	// package config. Tables is nil for all.
	Tables                    *regexp.Regexp
	Late, Events, Truncations bool
	TruncationsUnhandled      bool
	ParkSecret                string
	ParkSteps                 []string
	// Contracts and Protect are the JSON in config.StreamContracts and config.StreamProtect.
	Contracts, Protect string
	// WholeTables matches the tables of the targets that take whole transactions. It is nil without any.
	WholeTables *regexp.Regexp
	// ParkRows is true if a sink of events holds back only the key of a rejected row.
	ParkRows bool
	// Masks must get each message that the task reads from its input. It may be nil.
	Masks *remask.Masker
	// StepRetry, if set, limits the retries of a step in place, unless Retry has a limit.
	StepRetry time.Duration
}

// StepPatience is the StepRetry of a task that can let the failed row's table wait.
const StepPatience = 2 * time.Second

// Cut returns how many of msgs go on together: at least one, and no more than the bounds allow (I8).
func (s Settings) Cut(msgs []kafka.Fetched) int {
	n, bytes := 0, 0
	for n < len(msgs) && n < s.MaxRecords {
		bytes += len(msgs[n].Key) + len(msgs[n].Value)
		if n > 0 && bytes > s.MaxBytes {
			break
		}
		n++
	}
	return n
}

// FetchBytes is how much a consumer may ask for at a time, where most is what suits when nothing bounds it. Twice that can be held: one
// answer that is worked on, one that waits.
func (s Settings) FetchBytes(most int32) int32 { return int32(min(int64(most), int64(s.MaxBytes)/2)) }

// Creation is topic.creation.*: what topics are made with.
type Creation struct {
	Default kafka.TopicConfig
	Groups  []CreationGroup
}

// CreationGroup applies to the topics that it includes and does not exclude.
type CreationGroup struct {
	Include, Exclude []*regexp.Regexp
	Config           kafka.TopicConfig
}

// For returns what a topic is to be made with.
func (c Creation) For(topic string) kafka.TopicConfig {
	match := func(list []*regexp.Regexp) bool {
		return slices.ContainsFunc(list, func(r *regexp.Regexp) bool { return r.MatchString(topic) })
	}
	for _, g := range c.Groups {
		if match(g.Include) && !match(g.Exclude) {
			return g.Config
		}
	}
	return c.Default
}

// FunctionRights is what functions may do on a node.
type FunctionRights struct {
	// User runs those whose connector names nobody; empty: the node's own.
	User string
	// Private are files and directories that no function reads.
	Private []string
}

// Deps is what a task's loop works with.
type Deps struct {
	Kafka kafka.Config
	// NodeKafka is Kafka without the overrides of the connector.
	NodeKafka    kafka.Config
	ClusterID    string
	OffsetsTopic string
	// Offsets reads source offsets, Admins are what asks the brokers and makes topics, and Turns says who may connect: for all tasks of the worker.
	Offsets  *kafka.OffsetReader
	Admins   *kafka.Admins
	Turns    *Turns
	Lease    *Held
	Gate     *Gate
	Progress *Progress
	// Unmetered is true for a built-in step beside a function, because the task's usage is the function's.
	Unmetered bool
	Signals   *Signals
	Logger    *slog.Logger
	// Secrets are hidden in all text that leaves the task; Logger does it by itself.
	Secrets *config.Secrets

	// Functions is what functions may do on this node.
	Functions FunctionRights
	// FailedInputs gets the inputs on which a task's function fails. It may be nil.
	FailedInputs *failed.Store
	// Fleet places the instances of a function with auto. It is nil outside a task.
	Fleet *hosting.Owner
	// Converters are those of the connector.
	Converters convert.Config
	// StateDir is the node's folder for the state of functions.
	StateDir string

	// Pipeline is the name of the connector's pipeline; empty: it has none.
	Pipeline    string
	Connector   string
	Task, Tasks int
	Epoch       uint64
	// Voids say which of a sink's own offsets count no more.
	Voids []*clusterv1.VoidOffset
	// Config has its secrets resolved.
	Config   map[string]string
	Settings Settings
	// Live is the attempt that the loop is.
	Live *Live
	// Throttle keeps the task to max.records.per.second.
	Throttle *Throttle
	// IsSpread means that other tasks of a pipeline's sink read its other sources.
	IsSpread bool
	// SingleTask precedes work during which no other task of the sink may write. A spread task then
	// asks the leader for a single task, and blocks until it is stopped. Any other task continues at
	// once. It is nil outside a sink.
	SingleTask func(context.Context) error
	Faults     Faults
}

// TransactionalID is the task's own.
func (d Deps) TransactionalID() string {
	return kafka.TransactionalID(d.ClusterID, d.Connector, d.Task)
}

// ErrorForUser returns an error as it may leave the task: without secrets, and with its text for a
// pipeline if the task belongs to one. It returns nil for nil.
func (d Deps) ErrorForUser(err error) error {
	if d.Pipeline != "" {
		err = configdef.ForPipeline(err)
	}
	return d.Secrets.Error(err)
}

// VoidBelow is the epoch from which on a sink's own offset of a partition counts; see connectors.TaskContext.
func (d Deps) VoidBelow(tp connectors.TopicPartition) uint64 {
	var all uint64
	tp.Partition = connectors.HomePartition(tp.Partition)
	for _, v := range d.Voids {
		switch {
		case v.Topic == tp.Topic && v.Partition == tp.Partition:
			return v.Below
		case v.Topic == "":
			all = v.Below
		}
	}
	return all
}

// Topics makes sure that topics exist before they are written to, and remembers which do.
type Topics struct {
	// Sizes implements connectors.TopicLister; nil where nobody asks.
	Sizes    func(context.Context) (map[string]int32, error)
	admin    *kafka.Admin
	creation Creation
	known    map[string]bool
	largest  map[string]largest
	sizes    map[string]size
}

// size is how many partitions a topic has, and when it said so.
type size struct {
	partitions int32
	at         time.Time
}

// largest is how large a topic's messages may be, and when it said so.
type largest struct {
	bytes int
	at    time.Time
}

// NewTopics returns a Topics; it belongs to one goroutine.
func NewTopics(a *kafka.Admin, c Creation) *Topics {
	return &Topics{admin: a, creation: c, known: map[string]bool{}, largest: map[string]largest{}, sizes: map[string]size{}}
}

// Ensure makes the topic unless it is known or there.
func (t *Topics) Ensure(ctx context.Context, topic string) error {
	if t.known[topic] {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	if err := t.admin.EnsureTopic(ctx, topic, t.creation.For(topic)); err != nil {
		return err
	}
	t.known[topic] = true
	return nil
}

// sizeFor is how long a topic counts as too small for a partition: it may grow.
const sizeFor = 10 * time.Second

// Place returns the partition of a topic for what is in that partition of another one: the same, counted round where the topic has fewer. So messages without a key keep
// their order, and those of a key stay together.
func (t *Topics) Place(ctx context.Context, topic string, partition int32) (int32, error) {
	n, ok := t.sizes[topic]
	if !ok || partition >= n.partitions && time.Since(n.at) > sizeFor {
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		count, err := t.admin.Partitions(ctx, topic)
		if err != nil {
			return 0, fmt.Errorf("cannot read the partitions of topic %s: %w", topic, err)
		}
		n = size{max(1, count), time.Now()}
		t.sizes[topic] = n
	}
	return partition % n.partitions, nil
}

// largestFor is how long the answer of limit holds: somebody may just raise it.
const largestFor = 10 * time.Second

// Fits looks at a message that is large, and returns kafka.ErrTooLarge with the way out if its topic does not take it. The brokers would refuse one that is too large
// with all that goes along with it, and not say which it is.
func (t *Topics) Fits(ctx context.Context, m *kafka.Message, compression string) error {
	size := len(m.Key) + len(m.Value)
	if size < small {
		return nil
	}
	limit, err := t.limit(ctx, m.Topic, math.MaxInt)
	if err != nil {
		return err
	}
	if over, err := kafka.Exceeds(m, compression, limit); err != nil || !over {
		return err
	}
	if tracing.Traceparent(m.Headers) != "" { // sampling must not decide whether a change fits
		m.Headers = tableevent.Without(m.Headers, tracing.Header)
		return t.Fits(ctx, m, compression)
	}
	return configdef.Errorf("%w: it has %d bytes, but max.message.bytes of topic %s is %d. Raise that (%s for new "+
		"topics), or write smaller messages", kafka.ErrTooLarge, size, m.Topic, limit,
		configdef.Ref("topic.creation.default.max.message.bytes"))
}

const (
	// small is what any topic takes, in bytes.
	small = 64 << 10
	// letterRoom is more than what the batch around a dead letter takes, and than what does not pack grows by.
	letterRoom = 4 << 10
)

// FitLetter makes a dead letter as small as its queue wants it: a refusal would end the task for good, though errors.tolerance has it go on.
func (t *Topics) FitLetter(ctx context.Context, m *kafka.Message, compression string) error {
	if large, err := kafka.Exceeds(m, "none", small); err != nil || !large {
		return err
	}
	limit, err := t.limit(ctx, m.Topic, kafka.DefaultMaxMessage)
	if err != nil {
		return fmt.Errorf("cannot use the dead letter queue: %w", err)
	}
	for _, shorten := range []func(*kafka.Message){deadletter.WithoutValue, deadletter.ReasonsOnly} {
		if over, err := kafka.Exceeds(m, compression, limit-letterRoom); err != nil || !over {
			return err
		}
		shorten(m)
	}
	return nil
}

// limit returns how large a message of the topic may be, in bytes; untold where the brokers do not say, or not to us.
func (t *Topics) limit(ctx context.Context, topic string, untold int) (int, error) {
	if l, ok := t.largest[topic]; ok && time.Since(l.at) < largestFor {
		return l.bytes, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	settings, err := t.admin.TopicSettings(ctx, topic)
	if err != nil && !errors.Is(err, kafka.ErrRefused) {
		return 0, err
	}
	bytes, err := strconv.Atoi(settings["max.message.bytes"])
	if err != nil {
		bytes = untold
	}
	t.largest[topic] = largest{bytes, time.Now()}
	return bytes, nil
}

// ID implements connectors.Cluster.
func (t *Topics) ID(ctx context.Context) (string, error) { return t.admin.ClusterID(ctx) }

// TopicSizes implements connectors.TopicLister.
func (t *Topics) TopicSizes(ctx context.Context) (map[string]int32, error) {
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	return t.Sizes(ctx)
}

// EnsureTopic implements connectors.Cluster.
func (t *Topics) EnsureTopic(ctx context.Context, topic string, partitions int32, settings map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	c := t.creation.For(topic)
	given := c.Configs
	c.Partitions, c.Configs, c.Preferred = partitions, map[string]string{}, map[string][]string{}
	for name, value := range settings {
		if name == "cleanup.policy" || strings.HasPrefix(name, "retention.") { // they decide which records stay
			c.Configs[name] = value
		} else {
			c.Preferred[name] = []string{value}
		}
	}
	maps.Copy(c.Configs, given)
	if err := t.admin.EnsureTopic(ctx, topic, c); err != nil {
		return err
	}
	t.known[topic] = true
	return t.admin.GrowTopic(ctx, topic, partitions)
}

// Input returns the partitions that a task of a sink or transform reads: those of each input topic are dealt out in turn to the tasks. Topics that do not
// exist yet are left out.
//
// I1: which task has a partition depends on the config and the partition alone. Tasks see a new topic, or new partitions, one after the other: if others
// changed hands with it, two tasks would read them for some seconds.
func (d Deps) Input(ctx context.Context, a *kafka.Admin) ([]kafka.TopicPartition, error) {
	ctx, cancel := context.WithTimeout(ctx, inputLimit)
	defer cancel()
	mine, err := d.input(ctx, a, 0)
	if err != nil {
		return nil, err
	}
	var topics []string
	for _, tp := range mine {
		topics = append(topics, tp.Topic)
	}
	if err := a.Refresh(ctx, slices.Compact(topics)...); err != nil {
		return nil, fmt.Errorf("cannot find the leaders of the input's partitions: %w", err)
	}
	return mine, nil
}

// inputLimit bounds a look at the input.
const inputLimit = 15 * time.Second

// ours reports whether a topic holds what Kafka or Millrace notes: a transform that reads the ledger writes its next entry with that.
func (d Deps) ours(topic string) bool {
	return strings.HasPrefix(topic, "__") || kafka.Internal(topic) || topic == d.OffsetsTopic || topic == d.Settings.Ledger
}

// input is Input by what was known of all topics so long ago, where they are chosen by topics.regex.
func (d Deps) input(ctx context.Context, a *kafka.Admin, age time.Duration) ([]kafka.TopicPartition, error) {
	topics := slices.Clone(d.Settings.Topics)
	var sizes map[string]int32
	var err error
	if d.Settings.TopicsRegex == nil {
		sizes, err = a.TopicSizes(ctx, topics...)
	} else {
		sizes, err = d.Admins.TopicSizes(ctx, d.Kafka, a, age)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot look for the input's topics: %w", err)
	}
	if d.Settings.TopicsRegex != nil {
		for t := range sizes {
			if d.Settings.TopicsRegex.MatchString(t) && !d.ours(t) {
				topics = append(topics, t)
			}
		}
	}
	slices.Sort(topics)
	d.Progress.looked(topics, sizes)
	tasks := max(d.Tasks, 1)
	var mine []kafka.TopicPartition
	for first, t := range slices.Compact(topics) {
		if d.Settings.TopicsRegex != nil { // what else matches may change
			first = int(kafka.PartitionOf([]byte(t), int32(tasks)))
		}
		for i := range sizes[t] {
			if (first+int(i))%tasks == d.Task {
				mine = append(mine, kafka.TopicPartition{Topic: t, Partition: i})
			}
		}
	}
	return mine, nil
}

// Untouched begins the note of a group's offset up to which nothing was written yet.
const Untouched = "begins here"

// untouched is the whole note: with another consumer.override.auto.offset.reset, a place that nothing came of counts no more.
func (s Settings) untouched() string {
	if s.FromLatest {
		return Untouched + ", at the end"
	}
	return Untouched
}

// Stored returns the group's offsets.
func (d Deps) Stored(ctx context.Context, a *kafka.Admin) (map[kafka.TopicPartition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	group, err := a.GroupCommitted(ctx, d.Settings.Group)
	if err != nil {
		return nil, err
	}
	out := map[kafka.TopicPartition]int64{}
	for tp, c := range group {
		if !strings.HasPrefix(c.Note, Untouched) || c.Note == d.Settings.untouched() {
			out[tp] = c.Offset
		}
	}
	return out, nil
}

// StartOffsets returns where to begin: at the stored offsets, and where there is none at the topic's start or end, as the config says. The latter are stored, by the function given; nil: as the
// group's, for who is alone in it.
func (d Deps) StartOffsets(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition, stored map[kafka.TopicPartition]int64, store func(map[kafka.TopicPartition]int64) error) (map[kafka.TopicPartition]int64, error) {
	known := map[string]bool{} // topics that the task has read before
	for _, tp := range mine {
		_, ok := stored[tp]
		known[tp.Topic] = known[tp.Topic] || ok
	}
	type end struct {
		topic string
		at    int64
	}
	ends := map[end]map[kafka.TopicPartition]int64{}
	out, begun := map[kafka.TopicPartition]int64{}, map[kafka.TopicPartition]int64{}
	for _, tp := range mine {
		if o, ok := stored[tp]; ok {
			out[tp] = o
			continue
		}
		from := end{tp.Topic, kafka.Earliest}
		if d.Settings.FromLatest && !known[tp.Topic] && !d.Progress.later(tp) { // I5: what came later has records before anybody sees that it is there
			from.at = kafka.Latest
		}
		if ends[from] == nil {
			var err error
			if ends[from], err = a.ListOffsets(ctx, from.topic, from.at); err != nil {
				return nil, fmt.Errorf("cannot read the first offset of %v: %w", tp, err)
			}
		}
		out[tp], begun[tp] = ends[from][tp], ends[from][tp]
	}
	if len(begun) == 0 {
		return out, nil
	}
	// I5: both ends of a topic move. Who comes back without having done anything must not begin behind what came, or was deleted, meanwhile.
	if err := d.Lease.Check(); err != nil {
		return nil, connectors.Retriable(err)
	}
	if store != nil {
		return out, store(begun)
	}
	list := map[kafka.TopicPartition]kafka.Committed{}
	for tp, o := range begun {
		list[tp] = kafka.Committed{Offset: o, Note: d.Settings.untouched()}
	}
	return out, a.CommitGroup(ctx, d.Settings.Group, list)
}

// RenewOffsets is how often a group's offsets are stored again where nothing comes. Kafka forgets those of a group without members, as all of ours are, when they
// are older than offsets.retention.minutes (a week), though a task is at work; it would begin anew then, and do all again that the topic still holds. Of a group
// that Kafka Connect had before, it forgets all offsets at once, however new, a week after the last member has left: that must not last long.
const RenewOffsets = 5 * time.Minute

// Renew stores the group's offsets of the task's partitions again as they are, for a task that does not run.
func (d Deps) Renew(ctx context.Context) error {
	a, err := kafka.NewAdmin(ctx, d.Kafka)
	if err != nil {
		return err
	}
	defer a.Close()
	mine, err := d.Input(ctx, a)
	if err != nil {
		return err
	}
	return d.RenewOf(ctx, a, mine)
}

// RenewOf stores the group's offsets of partitions again as they are. Nobody may commit others meanwhile: these would be turned back.
func (d Deps) RenewOf(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	stored, err := a.GroupCommitted(ctx, d.Settings.Group)
	if err != nil {
		return err
	}
	maps.DeleteFunc(stored, func(tp kafka.TopicPartition, _ kafka.Committed) bool { return !slices.Contains(mine, tp) })
	if len(stored) == 0 {
		return nil
	}
	if err := d.Lease.Check(); err != nil {
		return err
	}
	return a.CommitGroup(ctx, d.Settings.Group, stored)
}

// Lost is the error of a task whose target has records of partitions, up to these offsets, of which the group has no offset. A task stores one before it writes
// anything, and Kafka forgets it with the topic: what is there now may be other records, and those below the target's offset would never be read (I5).
func (d Deps) Lost(offsets map[kafka.TopicPartition]int64) error {
	return d.unclear(offsets, "consumer group "+d.Settings.Group+" has no offset there: most likely the topic or the whole Kafka cluster was created again, or the group was changed or deleted")
}

// Forgotten is the error of a task whose target has offsets of some partitions, and none of these, though it has had records of them up to these offsets.
func (d Deps) Forgotten(offsets map[kafka.TopicPartition]int64) error {
	return d.unclear(offsets, "no longer has their offsets, although it has others: most likely it was restored from an older backup")
}

func (d Deps) unclear(offsets map[kafka.TopicPartition]int64, why string) error {
	var list []string
	for tp, o := range offsets {
		list = append(list, fmt.Sprintf("%v up to offset %d", tp, o))
	}
	slices.Sort(list)
	return d.Stranded(fmt.Errorf("the target has %s, but %s", strings.Join(list, ", "), why), connectors.CodeStateDamaged,
		fmt.Sprintf("Stop the connector, and either restart from the first record (%s), or set the offsets to continue "+
			"from (%s -f FILE)", d.Command("connector offsets reset"), d.Command("connector offsets set")))
}

const (
	// lookEvery is how often tasks look for new input. One that has none begins with shorter waits, for its topic may just be being made.
	lookFirst, lookEvery = 125 * time.Millisecond, 5 * time.Second
	// lookOftenFor is how long a pipeline's task keeps the shortest wait: its source is about to create the topic.
	lookOftenFor = 15 * time.Second
	// looksFailed is after how many looks in a row that failed it is said. A single one is no news.
	looksFailed = 3
)

// WatchInput returns ErrAgain when the task's input partitions are no longer mine, and ctx's error when it ends.
func (d Deps) WatchInput(ctx context.Context, a *kafka.Admin, mine []kafka.TopicPartition) error {
	wait, failed, began := lookEvery, 0, time.Now()
	if len(mine) == 0 {
		wait = lookFirst
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-backoff.Tick(wait):
		}
		bounded, cancel := context.WithTimeout(ctx, inputLimit)
		now, err := d.input(bounded, a, wait/2)
		cancel()
		if err == nil && !slices.Equal(now, mine) {
			return ErrAgain
		}
		if failed++; err == nil {
			failed = 0
		} else if failed == looksFailed && ctx.Err() == nil {
			d.Logger.Warn("cannot look for new topics and partitions; the task does not read them until it can", "err", err)
		}
		if len(mine) > 0 || d.Pipeline == "" || time.Since(began) > lookOftenFor {
			wait = min(2*wait, lookEvery)
		}
	}
}
