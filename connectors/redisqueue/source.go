package redisqueue

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
)

var sourceEffects = configdef.RowEffects{
	Change: []string{Stream, "topic", ValueField, KeyField, Start, "gap.policy"},
	Stay:   []string{Trim, "max.poll.records"},
}

var sourceSpec = server.Spec().With(configdef.New(
	configdef.Key{Name: Stream, Type: configdef.List, Required: true, Check: queue.CheckList, Importance: configdef.High, Group: queue.GroupMessage, Example: "orders", Doc: "Streams to read. If one does not exist yet, the connector waits for it."},
	queue.TopicKey("stream", "${stream}", "${stream} is replaced by the stream's name."),
	configdef.Key{
		Name: ValueField, Type: configdef.String, Default: "", Importance: configdef.High, Group: queue.GroupRecord, Example: "value",
		Doc: "Field of an entry that becomes the record's value; all other fields become headers. Empty: the value is a JSON object of all fields, with text values.",
	},
	configdef.Key{Name: KeyField, Type: configdef.String, Default: "", Importance: configdef.High, Group: queue.GroupRecord, Example: "key", Doc: "Field of an entry that becomes the record's key. Empty: records have no key. Records with the same key keep their order."},
	configdef.Key{
		Name: Start, Type: configdef.String, Default: "earliest", OneOf: []string{"earliest", "latest"}, Importance: configdef.Medium, Group: queue.GroupMessage,
		Doc: "Where to start in a new stream: at its oldest entry, or at new ones.",
	},
	queue.GapKey("What to do when entries were trimmed or deleted before the connector read them."),
	configdef.Key{Name: Trim, Type: configdef.Boolean, Default: "false", Importance: configdef.Medium, Group: queue.GroupMessage, Doc: "Whether the connector removes entries from the stream (XTRIM) when their records are durable in Kafka. Do not use it if others read the stream too."},
	queue.BatchKey("500"),
).Declare(sourceEffects))

func init() {
	connectors.Register(connectors.Plugin{
		Class: "redis-source", Kind: connectors.KindSource, Version: "1.0.0",
		Doc: "Reads Redis streams into topics, each entry once.", Spec: sourceSpec,
		KeyConverter: "bytes", ValueConverter: "bytes", Validate: validate(sourceSpec), CheckOffset: checkOffset,
		NewSource: func() connectors.SourceTask { return &source{} },
	})
}

// place is how far a stream was read.
type place struct {
	stream string
	// id of the last entry that was read.
	id string
	// passed is how many entries the stream ever had up to id; -1: not known. More removed ones than that: some were not read.
	passed int64
	// fresh: no offset tells of the place yet, though there is one.
	fresh bool
	// awaited is true until a read after a Drain has reached the stream's end.
	awaited bool
}

const (
	first   = "0-0"
	unknown = -1
)

// answerLimit is how long the server may take for a batch. It is sent at once, and may be large and the line slow.
const answerLimit = time.Minute

type source struct {
	v       configdef.Values
	log     *slog.Logger
	report  func(map[string]string)
	client  *redis.Client
	patient *redis.Client // the same one, with answerLimit
	pending queue.Pending
	// drainAsked is true from a Drain until the pending read has seen it.
	drainAsked atomic.Bool
	// The rest is the pending read's while there is one.
	places []*place
	turn   int // of places, whose is read first
	read   int64
	lost   int64
	// draining is true until the Drain is answered.
	draining bool
}

var _ connectors.SourceTask = (*source)(nil)

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := sourceSpec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.v, s.log, s.report = v, tc.Logger, tc.Report
	var err error
	if s.client, err = dial(ctx, v); err != nil {
		return err
	}
	s.patient = s.client.WithTimeout(answerLimit)
	for _, name := range v.List(Stream) {
		stored, err := tc.Offset(ctx, partition(name))
		if err != nil {
			return fmt.Errorf("cannot read the stored offset: %w", err)
		}
		p, err := s.begin(ctx, name, stored)
		if err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
		s.places = append(s.places, p)
	}
	return nil
}

func partition(stream string) map[string]any { return map[string]any{"stream": stream} }

// begin finds the place to go on from.
func (s *source) begin(ctx context.Context, name string, stored map[string]any) (*place, error) {
	if stored != nil {
		return decode(name, stored)
	}
	info, err := s.client.XInfoStream(ctx, name).Result()
	switch {
	case missing(err): // all that will be in it comes from now on
		return &place{stream: name, id: first, fresh: true}, nil
	case err != nil:
		return nil, explain(err)
	case s.v.String(Start) == "latest":
		// The place is stored before there is a record: what comes while the task is away is not older than it.
		return &place{stream: name, id: info.LastGeneratedID, passed: info.EntriesAdded, fresh: true}, nil
	}
	return &place{stream: name, id: first, passed: unknown}, nil
}

func missing(err error) bool { return err != nil && strings.Contains(err.Error(), "no such key") }

func decode(name string, stored map[string]any) (*place, error) {
	p := &place{stream: name, passed: unknown}
	var ok bool
	if p.id, ok = stored["id"].(string); !ok {
		return nil, errors.New(`the offset has no "id", such as "1700000000000-0"`)
	}
	if _, _, err := split(p.id); err != nil {
		return nil, err
	}
	if n, has := stored["passed"]; has {
		var err error
		if p.passed, err = queue.Number(n); err != nil {
			return nil, fmt.Errorf(`the field "passed" of the offset is invalid: %w`, err)
		}
	}
	return p, nil
}

func checkOffset(config map[string]string, o connectors.Offset) error {
	name, ok := o.Partition["stream"].(string)
	v, _ := sourceSpec.Parse(config)
	known := false
	for _, s := range v.List(Stream) {
		known = known || s == name
	}
	if !ok || !known || len(o.Partition) != 1 {
		return fmt.Errorf(`the partition must be {"stream":…} with one of the streams in %s`, Stream)
	}
	if o.Position == nil {
		return nil
	}
	_, err := decode(name, o.Position)
	return err
}

// split returns an id's time in ms and its number within that.
func split(id string) (ms, seq uint64, err error) {
	a, b, ok := strings.Cut(id, "-")
	if ms, err = strconv.ParseUint(a, 10, 64); err == nil && ok {
		seq, err = strconv.ParseUint(b, 10, 64)
	}
	if err != nil || !ok {
		return 0, 0, fmt.Errorf("%q is not an entry id, such as 1700000000000-0", id)
	}
	return ms, seq, nil
}

// older reports whether an id is before another.
func older(a, b string) bool {
	ams, aseq, _ := split(a)
	bms, bseq, _ := split(b)
	return ams < bms || ams == bms && aseq < bseq
}

// Poll implements connectors.SourceTask.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	return s.pending.Poll(ctx, s.poll)
}

// poll returns the next batch of any stream.
func (s *source) poll(ctx context.Context) (*connectors.Batch, error) {
	for {
		if s.drained() {
			return &connectors.Batch{Drained: true}, nil
		}
		for range s.places {
			p := s.places[s.turn]
			s.turn = (s.turn + 1) % len(s.places)
			b, err := s.next(ctx, p)
			if err != nil {
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				return nil, fmt.Errorf("stream %s: %w", p.stream, err)
			}
			if b == nil || len(b.Records) > 0 && len(b.Records) < int(s.v.Int(queue.Batch)) {
				p.awaited = false
			}
			if b != nil {
				s.tell()
				return b, nil
			}
		}
		if s.draining {
			continue
		}
		if err := s.wait(ctx); err != nil {
			return nil, err
		}
	}
}

// Drain implements connectors.Drainer.
func (s *source) Drain() bool {
	s.drainAsked.Store(true)
	return true
}

// drained reports once that all streams were read to their ends after a Drain.
func (s *source) drained() bool {
	if s.drainAsked.Swap(false) {
		s.draining = true
		for _, p := range s.places {
			p.awaited = true
		}
	}
	ends := s.draining && !slices.ContainsFunc(s.places, func(p *place) bool { return p.awaited })
	s.draining = s.draining && !ends
	return ends
}

// wait returns when there is something, or after a moment.
func (s *source) wait(ctx context.Context) error {
	args := &redis.XReadArgs{Count: 1, Block: 500 * time.Millisecond}
	for _, p := range s.places {
		args.Streams = append(args.Streams, p.stream)
	}
	for _, p := range s.places {
		args.Streams = append(args.Streams, p.id)
	}
	err := s.client.XRead(ctx, args).Err()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, redis.Nil) {
		return nil
	}
	return explain(err)
}

// next reads on in a stream; nil: there is nothing.
func (s *source) next(ctx context.Context, p *place) (*connectors.Batch, error) {
	if p.fresh {
		p.fresh = false
		return &connectors.Batch{Offset: p.offset()}, nil
	}
	var list *redis.Cmd
	var state *redis.XInfoStreamCmd
	_, err := s.patient.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		list = tx.Do(ctx, "XRANGE", p.stream, "("+p.id, "+", "COUNT", s.v.Int(queue.Batch))
		state = tx.XInfoStream(ctx, p.stream)
		return nil
	})
	if missing(err) {
		return nil, nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = configdef.Errorf("%w (if entries are large, try a lower %s)", err, configdef.Ref(queue.Batch))
	}
	if err != nil {
		return nil, explain(err)
	}
	entries, _ := list.Val().([]any)
	if err := s.complete(p, state.Val()); err != nil {
		return nil, err
	}
	p.count(state.Val(), len(entries), len(entries) < int(s.v.Int(queue.Batch)))
	if len(entries) == 0 {
		return nil, nil
	}
	b := &connectors.Batch{Records: make([]record.Record, len(entries))}
	for i, e := range entries {
		if p.id, err = s.record(&b.Records[i], p.stream, e); err != nil {
			return nil, err
		}
	}
	s.read += int64(len(entries))
	b.Offset = p.offset()
	return b, nil
}

func (p *place) offset() connectors.Offset {
	return connectors.Offset{Partition: partition(p.stream), Position: map[string]any{"id": p.id, "passed": p.passed}}
}

// complete finds out whether entries behind the place were removed before they were read (I5). The state is of the moment of the read.
func (s *source) complete(p *place, now *redis.XInfoStream) error {
	removed := now.EntriesAdded - now.Length // by anybody, read or not
	var lost int64
	var what string
	switch {
	case now.EntriesAdded == 0: // a server older than 7 does not count
		return nil
	case older(now.LastGeneratedID, p.id):
		what = fmt.Sprintf("the last entry is %s, but Millrace has read up to %s: the stream was created again, or a failover has lost its newest entries. If the source continues, it reads the stream from its beginning", now.LastGeneratedID, p.id)
	case now.EntriesAdded < p.passed && now.Length > 0 && !older(p.id, now.FirstEntry.ID):
		p.passed = unknown // a failover has lost what was read already
		return nil
	case now.EntriesAdded < p.passed: // made anew, with later ids
		lost = removed
	case p.passed != unknown:
		lost = removed - p.passed
	}
	if lost <= 0 && what == "" {
		return nil
	}
	if what == "" {
		what = fmt.Sprintf("%d entries after %s were removed before Millrace had read them: raise the stream's limit (MAXLEN), or delete entries later", lost, p.id)
	}
	if s.v.String(queue.Gap) == queue.GapFail {
		return configdef.Errorf("%s; with %s=%s the source continues with the existing entries", what,
			configdef.Ref(queue.Gap), queue.GapContinue)
	}
	s.lost += lost
	s.log.Warn("entries of a stream are missing; the connector continues", "stream", p.stream, "lost", lost, "err", what)
	if older(now.LastGeneratedID, p.id) {
		p.id = first
	} else {
		p.passed = now.EntriesAdded - now.Length
	}
	return nil
}

// count learns how many entries there ever were up to the place, from a read that returned some behind it.
func (p *place) count(now *redis.XInfoStream, got int, whole bool) {
	switch {
	case now.EntriesAdded == 0:
	case whole:
		p.passed = now.EntriesAdded
	case p.passed != unknown:
		p.passed += int64(got)
	case p.id == first:
		p.passed = now.EntriesAdded - now.Length + int64(got)
	}
}

func (s *source) tell() {
	if s.report == nil {
		return
	}
	d := map[string]string{"read": strconv.FormatInt(s.read, 10), "lost": strconv.FormatInt(s.lost, 10)}
	if len(s.places) == 1 {
		d["id"] = s.places[0].id
	}
	s.report(d)
}

// record makes an entry's, which is its id and a list of names and values.
func (s *source) record(r *record.Record, stream string, entry any) (id string, err error) {
	pair, _ := entry.([]any)
	if len(pair) != 2 {
		return "", fmt.Errorf("the server's response has an invalid entry: %v", entry)
	}
	id, _ = pair[0].(string)
	fields, _ := pair[1].([]any)
	ms, _, err := split(id)
	if err != nil {
		return "", err
	}
	r.Topic, r.Partition = strings.ReplaceAll(s.v.String(queue.Topic), "${stream}", stream), record.AnyPartition
	if ms > 946684800000 { // else somebody counts by other means than time
		r.TimestampMS = queue.Time(int64(min(ms, 1<<62)))
	}
	r.Headers = []record.Header{{Key: "redis.id", Value: []byte(id)}}
	value, key := s.v.String(ValueField), s.v.String(KeyField)
	for i := 0; i+1 < len(fields); i += 2 {
		name, _ := fields[i].(string)
		text, _ := fields[i+1].(string)
		if name == key && key != "" {
			r.Key = []byte(text)
		}
		switch {
		case value == "":
		case name == value:
			r.Value = []byte(text)
		case name != key:
			r.Headers = append(r.Headers, record.Header{Key: name, Value: []byte(text)})
		}
	}
	if value == "" {
		r.Value = object(fields)
	}
	return id, nil
}

// object is the fields as a JSON object, in their order. A name that comes several times has a list of values.
func object(fields []any) []byte {
	b := bytes.NewBufferString("{")
	done := map[any]bool{}
	for i := 0; i+1 < len(fields); i += 2 {
		if done[fields[i]] {
			continue
		}
		done[fields[i]] = true
		var values []any
		for j := i; j+1 < len(fields); j += 2 {
			if fields[j] == fields[i] {
				values = append(values, textOf(fields[j+1]))
			}
		}
		var v any = values
		if len(values) == 1 {
			v = values[0]
		}
		name, _ := json.Marshal(fields[i])
		value, _ := json.Marshal(v) // strings
		if b.Len() > 1 {
			b.WriteByte(',')
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes()
}

// textOf is a field's value in JSON, which knows no bytes: what is no text says so.
func textOf(v any) any {
	if s, ok := v.(string); ok && !utf8.ValidString(s) {
		return map[string]string{"base64": base64.StdEncoding.EncodeToString([]byte(s))}
	}
	return v
}

// Committed implements connectors.SourceTask.
func (s *source) Committed(ctx context.Context, o connectors.Offset) error {
	if !s.v.Bool(Trim) {
		return nil
	}
	stream, _ := o.Partition["stream"].(string)
	id, _ := o.Position["id"].(string)
	ms, seq, err := split(id)
	if err != nil || id == first {
		return err
	}
	return explain(s.client.XTrimMinID(ctx, stream, fmt.Sprintf("%d-%d", ms, seq+1)).Err())
}

// Close implements connectors.SourceTask.
func (s *source) Close() error {
	if s.client == nil {
		return nil
	}
	err := s.client.Close() // which ends the read that is under way
	s.pending.Close()
	return err
}
