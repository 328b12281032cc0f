package redisqueue

import (
	"context"
	_ "embed" // the scripts
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sinkEffects = configdef.RowEffects{
	Change: []string{Stream, ValueField, KeyField, MaxLength, Offsets},
}

var sinkSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Stream, Type: configdef.String, Default: "${topic}", Check: queue.CheckName("topic"), Importance: configdef.High, Group: queue.GroupMessage, Example: "orders", Doc: "Stream to append to; the connector creates it if it is missing. ${topic} is replaced by the record's topic."},
	configdef.Key{Name: ValueField, Type: configdef.String, Default: "value", Importance: configdef.Medium, Group: queue.GroupMessage, Doc: "Field of an entry for the record's value. A tombstone has no such field."},
	configdef.Key{Name: KeyField, Type: configdef.String, Default: "key", Importance: configdef.Medium, Group: queue.GroupMessage, Doc: "Field of an entry for the record's key. Each header has a field with its own name."},
	configdef.Key{Name: MaxLength, Type: configdef.Long, Default: "0", HasMin: true, Importance: configdef.Medium, Group: queue.GroupMessage, Doc: "Approximate number of entries that a stream keeps (MAXLEN ~). Redis deletes older ones, even unread ones. 0: all."},
	configdef.Key{Name: Offsets, Type: configdef.String, Default: "millrace:", Importance: configdef.Low, Group: queue.GroupMessage, Doc: "Prefix of the Redis keys that store the offsets, one for each topic partition. They prevent duplicates: do not change them, and exclude them from eviction."},
).Declare(sinkEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "redis-sink", Kind: connectors.KindSink, Version: "1.0.0", Doc: "Appends records to Redis streams, each once.",
		Spec:         sinkSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate(sinkSpec),
		NewSink: func() connectors.SinkTask { return &sink{} },
	})
}

var (
	//go:embed claim.lua
	claimText string
	//go:embed append.lua
	appendText string

	claimScript  = redis.NewScript(claimText)
	appendScript = redis.NewScript(appendText)
)

// entry is one of a stream in the making.
type entry struct {
	*queue.Label
	tp     connectors.TopicPartition
	offset int64
	nth    int32 // of the message
	fields []any
	size   int
}

// What one call of the script takes at most: the server does nothing else meanwhile.
const (
	scriptEntries = 500
	scriptBytes   = 1 << 20
)

type sink struct {
	v       configdef.Values
	tc      connectors.TaskContext
	client  *redis.Client
	pending []entry
	next    map[connectors.TopicPartition]int64 // what is stored
}

var _ connectors.Durable = (*sink)(nil)

// Open implements connectors.SinkTask.
func (s *sink) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := sinkSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.tc, s.next = v, tc, map[connectors.TopicPartition]int64{}
	var err error
	s.client, err = dial(ctx, v)
	return err
}

// SpreadsSources lets a pipeline give its sources to several tasks. Each topic has its own offset and epoch.
func (*sink) SpreadsSources() {}

// key names the place of a partition's offset.
func (s *sink) key(tp connectors.TopicPartition) string {
	return s.v.String(Offsets) + s.tc.Connector + ":" + tp.Topic + ":" + strconv.Itoa(int(tp.Partition))
}

// Offsets implements connectors.Durable. It also takes the partitions over (I1).
func (s *sink) Offsets(ctx context.Context, partitions []connectors.TopicPartition) (map[connectors.TopicPartition]int64, error) {
	out := map[connectors.TopicPartition]int64{}
	for _, tp := range partitions {
		next, err := s.claim(ctx, tp)
		if err != nil {
			return nil, fmt.Errorf("cannot take over %s-%d: %w", tp.Topic, tp.Partition, err)
		}
		if next >= 0 {
			out[tp] = next
		}
	}
	return out, nil
}

func (s *sink) claim(ctx context.Context, tp connectors.TopicPartition) (int64, error) {
	var void uint64
	if s.tc.VoidBelow != nil {
		void = s.tc.VoidBelow(tp)
	}
	next, err := claimScript.Run(ctx, s.client, []string{s.key(tp)}, s.tc.Epoch, void).Int64()
	if err != nil {
		return 0, explainScript(err)
	}
	s.next[tp] = next
	return next, nil
}

// errFenced: a newer owner has the partition.
var errFenced = errors.New("another task has taken over this partition")

func explainScript(err error) error {
	if _, answered := errors.AsType[redis.Error](err); answered {
		if strings.Contains(err.Error(), "FENCED") {
			return errFenced
		}
		if strings.Contains(err.Error(), "FORGOTTEN") {
			return connectors.Restart(errors.New("the server has lost confirmed entries, for example by a failover or a crash; the task continues from the offset that the server has now"))
		}
		if _, after, ok := strings.Cut(err.Error(), "NOSTREAM "); ok {
			return fmt.Errorf("key %s exists but is not a stream: delete it, or name another stream", strings.Fields(after)[0])
		}
	}
	return explain(err)
}

// Put implements connectors.SinkTask.
func (s *sink) Put(_ context.Context, records []record.Record) error {
	var err error
	s.pending, err = queue.Gather(s.pending, records, s.entry)
	return err
}

func (s *sink) entry(r *record.Record) (entry, error) {
	e := entry{
		Label: queue.NewLabel(r, strings.ReplaceAll(s.v.String(Stream), "${topic}", r.Topic), nil),
		tp:    connectors.TopicPartition{Topic: r.From(), Partition: r.Partition}, offset: r.Offset, nth: r.Nth,
	}
	add := func(name string, v any) error {
		b, err := queue.Bytes(v)
		if err == nil {
			e.fields, e.size = append(e.fields, name, b), e.size+len(name)+len(b)
		}
		return err
	}
	key, value := s.v.String(KeyField), s.v.String(ValueField)
	if r.Key != nil && key != "" {
		if err := add(key, r.Key); err != nil {
			return e, err
		}
	}
	if r.Value != nil {
		if err := add(value, r.Value); err != nil {
			return e, err
		}
	}
	for _, h := range r.Headers {
		if h.Key == key || h.Key == value {
			return e, configdef.Errorf("header %q has the same name as the field for the key or value: set %s and %s to "+
				"other names", h.Key, configdef.Ref(KeyField), configdef.Ref(ValueField))
		}
		if err := add(h.Key, h.Value); err != nil {
			return e, err
		}
	}
	if id, ok := queue.ChangeID(s.tc, r); ok {
		e.fields = append(e.fields, queue.IDHeader, id)
	}
	if len(e.fields) == 0 {
		return e, errors.New("the record has neither key nor value nor headers, but an entry needs at least one field")
	}
	return e, nil
}

// Flush implements connectors.SinkTask.
func (s *sink) Flush(ctx context.Context) error {
	list := s.pending
	s.pending = nil
	for len(list) > 0 {
		n, size := 0, 0
		for n < len(list) && (n == 0 || list[n].nth > 0 || n < scriptEntries && size+list[n].size <= scriptBytes) { // an offset stands for its whole message
			size += list[n].size
			n++
		}
		if err := s.write(ctx, list[:n]); err != nil {
			return s.blame(ctx, list, err)
		}
		if s.tc.Moved != nil {
			s.tc.Moved()
		}
		list = list[n:]
	}
	return nil
}

// blame finds the stream at which a write has failed: the user may lack the permission for its key, or
// the key may have another type. It runs the script without entries for that.
func (s *sink) blame(ctx context.Context, unwritten []entry, cause error) error {
	probe := func(streams ...string) error {
		return explainScript(appendScript.Run(ctx, s.client, streams, s.tc.Epoch, 0, 0).Err())
	}
	isOfTask := connectors.IsRetriable(cause) || connectors.WantsRestart(cause) || errors.Is(cause, errFenced)
	if isOfTask || !queue.BlamesRows(s.tc) || probe() != nil {
		return cause
	}
	probed := map[string]bool{}
	for i, e := range unwritten {
		if probed[e.Address] {
			continue
		}
		probed[e.Address] = true
		switch err := probe(e.Address); {
		case connectors.IsRetriable(err) || ctx.Err() != nil:
			return connectors.Retriable(cause)
		case err != nil:
			err = fmt.Errorf("cannot append to stream %s: %w", e.Address, err)
			return queue.Blame(unwritten[i:], &queue.RejectedError{Err: err, OfAddress: true})
		}
	}
	return cause
}

// write appends entries and stores their offsets, together.
func (s *sink) write(ctx context.Context, list []entry) error {
	var parts []connectors.TopicPartition
	partAt, streamAt := map[connectors.TopicPartition]int{}, map[string]int{}
	var keys, streams []string
	args := []any{s.tc.Epoch, 0, s.v.Int(MaxLength)}
	for _, e := range list {
		if _, ok := partAt[e.tp]; !ok {
			if _, claimed := s.next[e.tp]; !claimed {
				if _, err := s.claim(ctx, e.tp); err != nil {
					return err
				}
			}
			parts = append(parts, e.tp)
			partAt[e.tp] = len(parts)
			keys = append(keys, s.key(e.tp))
			args = append(args, s.next[e.tp])
		}
		if _, ok := streamAt[e.Address]; !ok {
			streams = append(streams, e.Address)
			streamAt[e.Address] = len(streams)
		}
	}
	args[1] = len(parts)
	for _, e := range list {
		args = append(args, partAt[e.tp], len(parts)+streamAt[e.Address], e.offset, len(e.fields))
		args = append(args, e.fields...)
	}
	next, err := appendScript.Run(ctx, s.client, append(keys, streams...), args...).Int64Slice()
	if err != nil {
		return explainScript(err)
	}
	for i, tp := range parts {
		s.next[tp] = next[i]
	}
	return nil
}

// Close implements connectors.SinkTask.
func (s *sink) Close() error {
	if s.client == nil {
		return nil
	}
	return s.client.Close()
}
