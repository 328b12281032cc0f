package httpsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/network/backoff"
)

// source is a task.
type source struct {
	client *webclient.Client
	log    *slog.Logger
	report func(map[string]string)

	url, topic, mode, start, parameter, sizeParameter string
	itemsAt, cursorAt, recordKey, recordCursor        string
	size                                              int
	interval                                          time.Duration
	decode                                            bool // transforms look inside

	cancel context.CancelFunc
	ended  chan struct{}
	err    error // why it ended; read after ended is closed
	out    chan *connectors.Batch
	drain  chan struct{} // has a Drain that run has not seen yet

	// givenSize is paging.size. size grows if more items have the same time.
	givenSize   int
	setFindings func(check string, findings ...connectors.Finding)

	// run owns the rest.
	requests, records int64
	limit             pageLimit
	bound             timeBound
}

var _ connectors.SourceTask = (*source)(nil)

func (s *source) configure(tc connectors.SourceContext) (err error) {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.log, s.report = tc.Logger, tc.Report
	s.url, s.topic, s.mode, s.size, s.sizeParameter = v.String(webclient.URL), v.String(Topic), v.String(Mode), int(v.Int(Size)), v.String(SizeParameter)
	s.givenSize, s.setFindings = s.size, tc.SetFindings
	s.parameter = cmp.Or(v.String(Parameter), parameters[s.mode])
	s.itemsAt, s.cursorAt, s.recordKey, s.recordCursor, s.interval = v.String(Items), v.String(NextCursor), v.String(RecordKey), v.String(RecordCursor), v.Duration(Interval)
	s.decode = tc.Config["transforms"] != ""
	s.start = cmp.Or(v.String(Start), starts[s.mode])
	s.client, err = webclient.New(v)
	return err
}

// Open implements connectors.SourceTask.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	if err := s.configure(tc); err != nil {
		return err
	}
	stored, err := tc.Offset(ctx, partition(s.url))
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	p := &position{Mode: s.mode, At: s.start}
	if stored != nil {
		if p, err = decodePosition(stored, s.mode); err != nil {
			return err
		}
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the task outlives Open's context; Close ends it
	s.cancel, s.ended, s.out = cancel, make(chan struct{}), make(chan *connectors.Batch)
	s.drain = make(chan struct{}, 1)
	go func() { // ends with cancel
		defer close(s.ended)
		defer func() {
			if e := recover(); e != nil { // I9: on this goroutine it would end the node
				s.err = fmt.Errorf("panic: %v", e)
			}
		}()
		s.err = s.run(run, p)
	}()
	return nil
}

// Poll implements connectors.SourceTask.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	select {
	case b := <-s.out:
		return b, nil
	case <-s.ended:
		return nil, s.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Committed implements connectors.SourceTask: the API keeps nothing for us.
func (s *source) Committed(context.Context, connectors.Offset) error { return nil }

// Close implements connectors.SourceTask.
func (s *source) Close() error {
	if s.cancel != nil {
		s.cancel()
		<-s.ended
	}
	if s.client != nil {
		s.client.Close()
	}
	return nil
}

// run asks again and again, from p on.
func (s *source) run(ctx context.Context, p *position) error {
	// hasRelocated lasts until the end of the list. If a new cursor is refused too, it has not expired.
	for draining, hasRelocated := false, false; ; {
		fresh, next, more, err := s.readAt(ctx, p, draining)
		if !hasRelocated && s.mayHaveExpired(p, err) {
			next, err = s.relocate(ctx, p, err)
			more, hasRelocated = true, true
		}
		hasRelocated = hasRelocated && more
		if err != nil {
			return err
		}
		if len(fresh) > 0 || next.At != p.At {
			b, err := s.batch(fresh, next)
			if err != nil {
				return err
			}
			if err := s.send(ctx, b); err != nil {
				return err
			}
		}
		p = next
		s.records += int64(len(fresh))
		s.tell(p, more)
		if more {
			continue
		}
		if draining {
			if err := s.send(ctx, &connectors.Batch{Drained: true}); err != nil {
				return err
			}
		}
		select {
		case <-s.drain:
			draining = true
		case <-time.After(s.interval):
			draining = false
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readAt returns the new items at a position, the position after them, and whether there is more to ask
// for at once. isUrgent means that a caller waits for the end of the list.
func (s *source) readAt(
	ctx context.Context, p *position, isUrgent bool,
) (fresh []json.RawMessage, next *position, more bool, err error) {
	ask := s.ask
	if s.mode == modeTimestamp {
		ask = s.askByTime
	}
	resp, err := ask(ctx, p)
	if err != nil {
		return nil, nil, false, err
	}
	next = p
	if resp != nil {
		fresh, next, more, err = s.advance(p, resp)
		if err != nil {
			return nil, nil, false, fmt.Errorf("%s: %w", webclient.Endpoint(s.url), err)
		}
	}
	if len(fresh) > 0 {
		s.setFindings(cutCheck)
	}
	switch {
	case more:
	case len(fresh) > 0: // a failed probe must not hold these items back
		more = s.mode == modePage && s.limit.mayBeFull(next.Seen)
	default:
		more, err = s.findHidden(ctx, next, isUrgent)
	}
	return fresh, next, more, err
}

func (s *source) send(ctx context.Context, b *connectors.Batch) error {
	select {
	case s.out <- b:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Drain implements connectors.Drainer. It ends the wait for the next request.
func (s *source) Drain() bool {
	s.drain <- struct{}{}
	return true
}

func (s *source) tell(p *position, more bool) {
	if s.report == nil {
		return
	}
	phase := "waiting"
	if more {
		phase = "reading"
	}
	d := map[string]string{"phase": phase, "endpoint": webclient.Endpoint(s.url), "requests": strconv.FormatInt(s.requests, 10), "items": strconv.FormatInt(s.records, 10)}
	if s.mode != modeLink && p.At != "" { // a link may hold secrets
		d[s.mode] = p.At
	}
	s.report(d)
}

// ask asks for a place; nil: nothing has changed there.
func (s *source) ask(ctx context.Context, p *position) (*webclient.Response, error) {
	to, err := s.request(p)
	if err != nil {
		return nil, err
	}
	h := http.Header{"Accept": {"application/json"}}
	// A full page gets its link to the next one without a change of its body, of which many APIs make the ETag.
	if p.ETag != "" && s.mode != modeLink {
		h.Set("If-None-Match", p.ETag)
	}
	if p.Modified != "" && s.mode != modeLink {
		h.Set("If-Modified-Since", p.Modified)
	}
	for n := 0; ; n++ {
		s.requests++
		resp, err := s.client.Do(ctx, webclient.Request{Method: http.MethodGet, URL: to, Header: h})
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err == nil && resp.Status == http.StatusNotModified {
			return nil, nil
		}
		if err == nil && resp.Status == http.StatusNotFound && s.mode == modePage && p.At != s.start {
			// Some APIs, as Django's, have no page behind a full last one. Where the first is missing, too, the endpoint is gone (I5).
			_, err := s.ask(ctx, &position{Mode: s.mode, At: s.start})
			return nil, err
		}
		passing := s.client.Passing(resp, err)
		if err == nil {
			if err = resp.Error(to); err == nil {
				return resp, nil
			}
		}
		switch {
		case passing && n < s.client.Retries:
			s.log.Warn("the endpoint does not answer; the source tries again", "err", err)
			if err := backoff.Sleep(ctx, s.client.Pause(n, resp)); err != nil {
				return nil, err
			}
		case passing:
			return nil, connectors.Retriable(fmt.Errorf("%d attempts: %w", n+1, err))
		default:
			return nil, err
		}
	}
}

// batch makes the records of items.
func (s *source) batch(items []json.RawMessage, next *position) (*connectors.Batch, error) {
	b := &connectors.Batch{Records: make([]record.Record, len(items)), Offset: connectors.Offset{Partition: partition(s.url), Position: next.encode()}}
	for i, item := range items {
		r := &b.Records[i]
		r.Topic, r.Partition, r.Value = s.topic, record.AnyPartition, []byte(item)
		if s.decode {
			d := json.NewDecoder(bytes.NewReader(item))
			d.UseNumber()
			var v any
			if err := d.Decode(&v); err != nil {
				return nil, fmt.Errorf("item %d: %w", i, err)
			}
			r.Value = v
		}
		if s.recordKey == "" {
			continue
		}
		key, err := webclient.Point(item, s.recordKey)
		switch {
		case errors.Is(err, webclient.ErrNothing):
			return nil, configdef.Errorf("item %d of the response has no value at %s (%s)", i, s.recordKey,
				configdef.Ref(RecordKey))
		case err != nil:
			return nil, err
		}
		if text, ok := webclient.Text(key); ok {
			r.Key = text
		}
	}
	return b, nil
}
