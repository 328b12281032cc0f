package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// part is a converter, transform or predicate that runs in a host, for a task that runs elsewhere.
type part struct {
	stream *stream[connectorv1.PartRequest, connectorv1.PartResponse]
	open   *connectorv1.OpenPart
	bridge *convert.Bridge
	log    *slog.Logger
}

// openPart starts an instance of a class, in the host of the plugins that have it or a class that its settings name.
func (h *Hosts) openPart(
	ctx context.Context, class *connectorv1.Class, c connectors.PartConfig,
) (connectors.PartInstance, error) {
	named := map[string]bool{class.Name: true}
	for k, v := range c.Settings {
		if strings.HasSuffix(k, ".converter") || strings.HasSuffix(k, ".type") {
			named[strings.TrimSpace(v)] = true
		}
	}
	x, release, err := h.acquire(ctx, h.having(named))
	if err != nil {
		return nil, err
	}
	p := &part{bridge: convert.NewBridge(), log: h.log, open: &connectorv1.OpenPart{
		Connector: c.Connector, Name: class.Name, Kind: class.Kind, Config: c.Settings, Source: c.Source, Key: c.Key,
	}}
	if c.Logger != nil {
		p.log = c.Logger
		x.attach(c.Connector, c.Logger)
	}
	if p.stream, err = open(ctx, x, release, x.Part); err != nil {
		return nil, err
	}
	a, err := p.call(ctx, &connectorv1.PartRequest{Kind: &connectorv1.PartRequest_Open{Open: p.open}})
	if f := a.GetFailure(); f != nil {
		err = failure(f, p.log)
	}
	if err != nil {
		p.Close() //nolint:contextcheck // it has a limit of its own
		return nil, err
	}
	return p, nil
}

// call sends a request and waits for its response.
func (p *part) call(ctx context.Context, q *connectorv1.PartRequest) (*connectorv1.PartResponse, error) {
	b, err := proto.Marshal(q)
	if err != nil {
		return nil, err
	}
	p.stream.sendRaw(ctx, b)
	a, err := p.stream.receive(ctx)
	return a, connectors.Retriable(err) // I5: errors.tolerance must not skip a record because the task or host ends
}

// Apply implements connectors.PartInstance.
func (p *part) Apply(ctx context.Context, r *record.Record) (bool, error) {
	if p.open.Kind == connectorv1.Kind_KIND_HEADER_CONVERTER && len(r.Headers) == 0 {
		return true, nil
	}
	if p.reads() && !isBytes(r.Key) && p.open.Key { // the decoder has taken the key from the row
		return true, nil
	}
	in, err := p.request(r)
	if err != nil {
		return false, err
	}
	a, err := p.call(ctx, &connectorv1.PartRequest{Kind: &connectorv1.PartRequest_Record{Record: in}})
	result := a.GetResult()
	switch {
	case err != nil:
		return false, err
	case a.GetFailure() != nil: // an Error of Java, which is not the record's fault
		return false, connectors.Retriable(failure(a.GetFailure(), p.log))
	case result == nil:
		return false, connectors.Retriable(errors.New("the plugin's program answered a record without a result"))
	case result.Failure != nil:
		return false, failure(result.Failure, p.log)
	case result.Record == nil:
		return false, nil
	}
	return true, p.update(r, result)
}

// Close implements connectors.PartInstance.
func (p *part) Close() {
	p.stream.close(&connectorv1.PartRequest{Kind: &connectorv1.PartRequest_Stop{Stop: &connectorv1.Stop{}}})
}

// converts reports whether the part is a converter of keys or values.
func (p *part) converts() bool { return p.open.Kind == connectorv1.Kind_KIND_CONVERTER }

// reads reports whether the part is a converter that gets the bytes of messages.
func (p *part) reads() bool { return p.converts() && !p.open.Source }

func isBytes(v any) bool {
	_, ok := v.([]byte)
	return ok || v == nil
}

// request returns what the part needs of a record.
func (p *part) request(r *record.Record) (_ *connectorv1.PartRecord, err error) {
	m := &connectorv1.PartRecord{Topic: r.Topic, Offset: r.Offset}
	if r.Partition >= 0 {
		m.Partition = &r.Partition
	}
	if r.TimestampMS > 0 {
		m.TimestampMs = &r.TimestampMS
	}
	write := func(v any) ([]byte, error) {
		if b, _ := v.([]byte); p.reads() {
			return b, nil
		}
		return p.bridge.Write(r.From(), v)
	}
	both := !p.converts() && p.open.Kind != connectorv1.Kind_KIND_HEADER_CONVERTER
	if both || p.converts() && p.open.Key {
		if m.Key, err = write(r.Key); err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}
	}
	if both || p.converts() && !p.open.Key {
		if m.Value, err = write(r.Value); err != nil {
			return nil, fmt.Errorf("value: %w", err)
		}
	}
	for _, h := range r.Headers {
		x := &connectorv1.PartHeader{Key: h.Key, Value: h.Value}
		if !p.converts() {
			if x.Json, err = p.bridge.Write(r.From(), headerValue(h)); err != nil {
				return nil, fmt.Errorf("header %s: %w", h.Key, err)
			}
		}
		m.Headers = append(m.Headers, x)
	}
	return m, nil
}

// headerValue returns a header's value with its type. Bytes without a type are text if they can be.
func headerValue(h record.Header) any {
	switch {
	case h.Row != nil:
		return h.Row
	case h.Typed != nil:
		return h.Typed
	case h.Value == nil:
		return nil
	case utf8.Valid(h.Value):
		return string(h.Value)
	}
	return h.Value
}

// update changes a record as a result says. An unchanged key or value stays as it is, so a change event remains one.
func (p *part) update(r *record.Record, result *connectorv1.PartResult) (err error) {
	m := result.Record
	read := func(b []byte) (any, error) {
		if b != nil && p.converts() && p.open.Source {
			return b, nil
		}
		return p.bridge.Read(b)
	}
	if !result.SameKey {
		if r.Key, err = read(m.Key); err != nil {
			return fmt.Errorf("the plugin's key: %w", err)
		}
	}
	if !result.SameValue {
		if r.Value, err = read(m.Value); err != nil {
			return fmt.Errorf("the plugin's value: %w", err)
		}
	}
	r.Topic = m.Topic
	if m.GetTimestampMs() != max(r.TimestampMS, 0) {
		r.TimestampMS, r.KeepTime = m.GetTimestampMs(), m.TimestampMs != nil
	}
	if p.open.Source { // a sink keeps its offsets by the partition
		if r.Partition = record.AnyPartition; m.Partition != nil {
			r.Partition = *m.Partition
		}
	}
	r.Headers, err = p.headers(r.Headers, m.Headers)
	return err
}

// headers returns the headers of a result. before are those of its request.
func (p *part) headers(before []record.Header, list []*connectorv1.PartHeader) ([]record.Header, error) {
	out := slices.Grow([]record.Header(nil), len(list))
	for _, x := range list {
		if x.Same != nil {
			out = append(out, before[*x.Same])
			continue
		}
		h := record.Header{Key: x.Key, Value: x.Value}
		v, err := p.bridge.Read(x.Json)
		if err != nil {
			return nil, fmt.Errorf("the plugin's header %s: %w", x.Key, err)
		}
		switch v := v.(type) {
		case nil:
		case *record.Typed:
			h.Typed = v
		case *record.Struct:
			h.Typed = &record.Typed{Schema: v.Schema, Value: v}
		default:
			h.Typed = &record.Typed{Value: v}
		}
		out = append(out, h)
	}
	return out, nil
}
