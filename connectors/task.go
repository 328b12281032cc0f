package connectors

import (
	"context"
	"encoding/json"
	"log/slog"

	"github.com/millrace/millrace/connectors/record"
)

// TaskContext is what a task learns about itself when it is opened.
type TaskContext struct {
	// Connector and Task name the task; Epoch is its fencing number.
	Connector string
	Task      int
	Tasks     int
	Epoch     uint64
	// ClusterID is the id of the Millrace cluster, which stays the same; empty where there is none, as in tests.
	ClusterID string
	// Config is the task's config with its secrets resolved.
	Config map[string]string
	Logger *slog.Logger
	// Report replaces what status shows of the task's own progress: phase, position, rows done. Small, for people. It
	// keeps no reference to the map, may be called from any goroutine and never blocks.
	Report func(detail map[string]string)
	// VoidBelow is for a sink that keeps offsets of its own, a Durable one or in Notes: such an offset of a partition counts only if it was stored under this epoch or a later one; an
	// older one was altered from outside, and the consumer group has what counts. 0: all count.
	VoidBelow func(TopicPartition) uint64
	// Moved is for a sink whose Put or Flush is many steps: it tells that one of them is done. In Open, also a source's, it tells that the task waits for what may take long, and
	// that this is well. A call hangs (task.hang.timeout.ms) and a task
	// stalls when that was long ago, not when the call is long. It may be called from any goroutine and never blocks; nil where nobody watches.
	Moved func()
	// Refused receives the argument of NoteRefusal, which tasks call instead. It may be nil.
	Refused func(cause error)
	// SchemaChanged, of a source, tells that a captured table has other columns now, for people who look at the
	// connector's events. It never blocks; nil where nobody watches.
	SchemaChanged func(table, change string)
	// Findings receives the arguments of SetFindings, which tasks call instead. It may be nil.
	Findings func(check string, findings []Finding)
	// Marks receives the arguments of MarkTables, which tasks call instead. It may be nil.
	Marks func(mark TableMark, tables []string)
	// Gaps receives the argument of ReportGap, which tasks call instead. It is nil outside a pipeline,
	// where nothing would close a gap.
	Gaps func(Gap)
	// MissedDeletes replaces a sink's numbers, by schema.table, that change when a delete finds no row.
	// The comparison looks at these tables first. It copies the map, and may be nil.
	MissedDeletes func(map[string]int64)
	// Notes is what a sink may keep of its own over restarts, for a target that can't be asked what it has had. nil: nothing.
	Notes Notes
	// SingleTask implements RequireSingleTask. Tasks call that method, because this field may be nil.
	SingleTask func(ctx context.Context) error
}

// RequireSingleTask precedes work during which no other task of a pipeline's sink may write, such as
// a schema change. A single task continues at once. Otherwise the call blocks until the leader has
// replaced the tasks by a single one, and returns the error of ctx.
func (tc TaskContext) RequireSingleTask(ctx context.Context) error {
	if tc.SingleTask == nil {
		return nil
	}
	return tc.SingleTask(ctx)
}

// Notes are few and small, and the connector's own: all of its tasks share them, whichever wrote them, and they outlive it. They are stored beside
// the source offsets.
type Notes interface {
	// Load returns all of them by name.
	Load(ctx context.Context) (map[string]json.RawMessage, error)
	// Save returns when they are durable, in this order. Its errors pass by themselves (Retriable).
	Save(ctx context.Context, notes ...Note) error
}

// Note is a JSON object with a name; without a Value the name is forgotten.
type Note struct {
	Name  string
	Value json.RawMessage
}

// SourceTask reads a source. The worker calls Open once, then Poll again and again, then Close. It makes a panic of these calls an error of the
// task; goroutines that the task starts must do so themselves, or a panic there ends the node.
type SourceTask interface {
	// Open connects and finds the place to go on from. A failure is an error of the task; wrap what may pass by itself
	// with Retriable.
	Open(ctx context.Context, tc SourceContext) error

	// Poll returns the next batch. It blocks until there is something, or until ctx ends (then it returns ctx's error and is called
	// again, so nothing may be lost by that: the worker has ctx end every few seconds to see whether the task listens). A
	// batch may be empty of records and still move the offset. It should return what it has rather than wait for
	// more: the worker gathers batches into transactions. The caller releases the batch before it polls again, unless
	// it holds several; a task must be able to make the next batch while earlier ones are not released yet.
	Poll(ctx context.Context) (*Batch, error)

	// Committed tells that everything up to offset is durable downstream (I2): a source that keeps its log until told, as
	// a replication slot does, lets go now. Called in order, from another goroutine than Poll, also while Poll blocks. Must not block for long.
	Committed(ctx context.Context, offset Offset) error

	// Close frees everything. It is called once, also after a failed Open, and ends all goroutines of the task.
	Close() error
}

// Backlogger is a source that can tell whether it stands still though there is something: the head of its log is ahead of what was read, and that
// does not change. Asked now and then, from another goroutine, while Poll returns nothing; ctx bounds it.
type Backlogger interface {
	Backlog(ctx context.Context) (bool, error)
}

// Signaler is a task that takes signals while it runs. Signal returns when the task has taken it, which is before what it asks for is
// done; what was taken outlives a restart once the task's next offset is stored. data is a JSON object or empty. The error is for who sent it.
type Signaler interface {
	Signal(ctx context.Context, kind, data string) error
}

// SourceContext is a source task's TaskContext and its stored offsets.
type SourceContext struct {
	TaskContext
	// Offset returns the stored offset of a source partition, or nil when there is none. It is read after older
	// producers of this task were fenced, so it is the last word.
	Offset func(ctx context.Context, partition map[string]any) (map[string]any, error)
	// Cluster is the Kafka cluster that the records go to, for a source that shapes its topics, as a mirror does. Its methods are called from Open and Poll
	// only. nil where there is none, as in tests.
	Cluster Cluster
	// Whole asks a source whose plugin has Transactions for a batch at the end of each transaction that an earlier batch has ended within, though it has no records:
	// the worker waits for it.
	Whole bool
	// Peers reaches the connector's other tasks. It is nil without Kafka's transactions.
	Peers Peers
	// State restores the connector's state, which can take minutes. Only task 0 calls it, once, in Open. It
	// is nil without Kafka's transactions.
	State func(ctx context.Context) (State, error)
	// Check returns the error with which the worker would refuse a record, so that the task can reject it
	// at its sender. It is safe for concurrent use, and may be nil.
	Check func(*record.Record) error
	// Loads paces the reads of tables. It is nil outside a pipeline.
	Loads LoadPacer
	// MustWait reports whether the worker has stopped polling until the targets catch up. A task to
	// which senders push can then turn them away at once. It is safe for concurrent use, and may be
	// nil.
	MustWait func() bool
}

// Cluster is a Kafka cluster as a source sees it.
type Cluster interface {
	// ID is what its brokers call it; empty when they have no name for it.
	ID(ctx context.Context) (string, error)
	// EnsureTopic makes a topic unless it is there, and gives one that has fewer partitions as many as asked for. What the connector's config says of new topics
	// comes before settings, but for the number of partitions.
	EnsureTopic(ctx context.Context, topic string, partitions int32, settings map[string]string) error
}

// TopicLister is a Cluster that can tell which topics it has.
type TopicLister interface {
	// TopicSizes returns the topics with their numbers of partitions, as of the last minute. The map is shared: nobody
	// may change it.
	TopicSizes(ctx context.Context) (map[string]int32, error)
}

// Offset is a source partition and a place in it. Both maps hold JSON values: strings, float64 or json.Number, bools,
// nested maps and slices. They are stored in Kafka Connect's own format.
type Offset struct {
	Partition map[string]any
	Position  map[string]any
}

// Batch is what Poll returns: records in the source's order, and the place after the last of them.
type Batch struct {
	Records []record.Record
	// Offset is where to go on once all records of this batch and of those before are durable. It is stored in the same
	// Kafka transaction as the records (I3). Its maps are not changed after Poll returned.
	Offset Offset
	// Notes are what the task wants to read again when it goes on from Offset, and too large to be in it. They are stored
	// together with Offset, under partitions of the form {"note": NAME}, which SourceContext.Offset reads, and which no
	// client of REST sees. Without exactly.once.support one of them may be stored and the other not: the task must tell.
	Notes []Offset
	// State has the entries that the task has put into its State since the last batch, in order. They
	// commit with Offset.
	State []StateEntry
	// Offsets are further ones, where a batch was read from several source partitions.
	Offsets []Offset
	// Within says that the batch ends within a transaction of the source's. See SourceContext.Whole.
	Within bool
	// Drained answers Drainer.Drain.
	Drained bool
	// Durable, if set, is called once the records and offsets of the batch are committed, also where there are
	// none. Its rules are those of SourceTask.Committed.
	Durable func()
	// Written, if set, is called before Durable with the place of each record. It makes the worker slower.
	Written func([]Written)
	// Release, if set, gives the batch's memory back. The worker calls it once, when the records were turned into bytes.
	Release func()
}

// Written is where a record is in Kafka. Records that became one message share a place. A dropped record has no Topic.
type Written struct {
	TopicPartition
	Offset      int64
	TimestampMS int64
}

// SinkTask writes to a target. The worker calls Open once, then Put and Flush, then Close.
type SinkTask interface {
	// Open connects.
	Open(ctx context.Context, tc TaskContext) error

	// Put takes records, in order within each topic partition. Those that a function or converter made of one message share its offset, differ in Nth, and
	// come in one Put. It may hold them back until Flush. It may change nothing
	// in them and keeps no reference after Flush. An error fails the task, except *RecordError, which blames a record: then the
	// others are put again, and what was put before counts for nothing. After an error wrapped in Retriable the worker may put
	// the same records again (errors.retry.timeout) before it restarts the task. When ctx has ended, Put returns and has no
	// further effect: one that does not return in time is left behind, and another task begins beside it (I9).
	Put(ctx context.Context, records []record.Record) error

	// Flush makes everything put so far durable, but for what a Gatherer holds. After it the worker commits the consumer offsets (I2). A redelivery of
	// what was put since the last Flush must change nothing (I3). Its errors are as those of Put.
	Flush(ctx context.Context) error

	// Close frees everything, without flushing. Called once, also after a failed Open.
	Close() error
}

// Durable is a sink that keeps consumer offsets itself, in the same transaction as the data.
type Durable interface {
	// Offsets returns the next offset to read for each topic partition that the target knows of, but for those that VoidBelow rules
	// out. The worker starts there rather than at the group's committed offset.
	Offsets(ctx context.Context, partitions []TopicPartition) (map[TopicPartition]int64, error)
}

// Gatherer is a sink that gathers what several flushes put before any of it is durable, as files of a useful size want it.
type Gatherer interface {
	// Held returns, for each partition of which something that was put is not durable yet, the offset of the first of that. The worker asks after
	// each Flush and commits no offset beyond it (I2). It also calls Flush now and then when nothing was put, so that what is due by its age gets done.
	Held() map[TopicPartition]int64
	// Finish has the next Flush make everything durable, whether it is due or not: the task is to begin anew, and would gather it again.
	Finish()
}

// Looper is a sink whose task runs in a loop of its own, as in another program.
type Looper interface {
	// Begin tells the task where each of its partitions begins, between Open and the first Put. It returns other
	// places where the target knows better.
	Begin(ctx context.Context, in Input) (map[TopicPartition]int64, error)
	// End lets the task finish what it has begun, and returns the offsets up to which all is durable. It is called
	// before Close, also after a failure, and must return when ctx ends.
	End(ctx context.Context) map[TopicPartition]int64
}

// Member is a Looper whose task may join the connector's consumer group itself.
type Member interface {
	// Joins reports whether the task does so with this config. It then stores the group's offsets itself, and Begin
	// returns them: Kafka rejects the worker's commits while a group has members. Joins is called before Open.
	Joins(config map[string]string) bool
}

// Input is what a Looper learns of its input.
type Input struct {
	// From is the next offset to read of each partition.
	From map[TopicPartition]int64
	// Refuse hands a record that the task can't handle to errors.tolerance. It returns the error that fails the
	// task, or nil when the record is done with and its dead letter is durable. The record has the bytes of its
	// message. To be called from within Put and Flush only.
	Refuse func(ctx context.Context, r record.Record, stage string, cause error) error
}

// TopicPartition names a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}
