// Package codec reads and writes what transform.v1 sends most, batches and their results, faster than generated code does: all of a batch lies in one piece of
// memory, which keys and values point into, instead of several pieces for each record. On the wire it is the same, and other messages are left to protobuf.
//
// Whoever gets a message may change its bytes: no two fields share any, and appending to one moves it elsewhere.
package codec

import (
	"fmt"
	"slices"
	"unicode/utf8"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec of the others
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Codec is for grpc.ForceCodecV2 and grpc.ForceServerCodecV2.
type Codec struct{ others encoding.CodecV2 }

// New returns the codec.
func New() Codec { return Codec{encoding.GetCodecV2("proto")} }

// Name implements encoding.CodecV2: the content type is application/grpc, as without this codec.
func (Codec) Name() string { return "" }

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	if r, ok := v.(*transformv1.ApplyRequest); ok && r.GetBatch() != nil {
		return written(r.GetBatch())
	}
	m, ok := v.(proto.Message)
	if !ok {
		return c.others.Marshal(v)
	}
	buf := pool.Get(proto.Size(m))
	out, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*buf)[:0], m)
	if err != nil {
		pool.Put(buf)
		return nil, err
	}
	*buf = out
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *transformv1.ApplyRequest:
		if part, ok := only(data, 2); ok {
			b := &transformv1.Batch{}
			m.Kind = &transformv1.ApplyRequest_Batch{Batch: b}
			return readBatch(part, b)
		}
	case *transformv1.ApplyResponse:
		if part, ok := only(data, 2); ok {
			r := &transformv1.BatchResult{}
			m.Kind = &transformv1.ApplyResponse_Result{Result: r}
			return readResult(part, r)
		}
	}
	m, ok := v.(proto.Message)
	if !ok {
		return c.others.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(pool)
	defer buf.Free()
	return proto.Unmarshal(buf.ReadOnlyData(), m)
}

// only returns the content of a message that has one field, of that number. Both kinds that matter are number 2.
func only(data mem.BufferSlice, number protowire.Number) ([]byte, bool) {
	if len(data) == 0 {
		return nil, false
	}
	first := data[0].ReadOnlyData()
	if len(first) == 0 || first[0] != byte(protowire.EncodeTag(number, protowire.BytesType)) {
		return nil, false
	}
	all := data.Materialize() // memory of its own: that of data goes back to gRPC
	part, n := protowire.ConsumeBytes(all[1:])
	return part, n == len(all)-1
}

// fields calls each for the fields of a message; what each does not know it ignores. A number comes with its value, anything longer with its bytes, which are not nil.
func fields(b []byte, each func(number protowire.Number, bytes []byte, value uint64) error) error {
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		var value uint64
		var bytes []byte
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			bytes, n = protowire.ConsumeBytes(b)
		default:
			number, n = 0, protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		if err := each(number, slices.Clip(bytes), value); err != nil {
			return err
		}
	}
	return nil
}

// text is the string that b holds; last, if that is the same: most records have the topic of the one before.
func text(b []byte, last string) (string, error) {
	if string(b) == last {
		return last, nil
	}
	if !utf8.Valid(b) {
		return "", fmt.Errorf("%q is not valid UTF-8", b)
	}
	return string(b), nil
}

// count returns how many fields of a number a message has, if all is well with it.
func count(b []byte, number protowire.Number) (n int) {
	_ = fields(b, func(f protowire.Number, _ []byte, _ uint64) error {
		if f == number {
			n++
		}
		return nil
	})
	return n
}

func readBatch(b []byte, to *transformv1.Batch) error {
	block := make([]transformv1.Record, count(b, 2))
	to.Records = make([]*transformv1.Record, 0, len(block))
	topic := ""
	return fields(b, func(f protowire.Number, part []byte, v uint64) error {
		switch f {
		case 1:
			to.Id = v
		case 2:
			r := &block[len(to.Records)]
			to.Records = append(to.Records, r)
			r.Topic = topic
			err := readRecord(part, r)
			topic = r.Topic
			return err
		}
		return nil
	})
}

// readRecord reads a record, which has the topic of the one before to begin with.
func readRecord(b []byte, r *transformv1.Record) error {
	last := r.Topic
	r.Topic = ""
	return fields(b, func(f protowire.Number, part []byte, v uint64) (err error) {
		switch f {
		case 1:
			r.Key = part
		case 2:
			r.Value = part
		case 3:
			r.Headers, err = readHeader(part, r.Headers)
		case 4:
			r.Topic, err = text(part, last)
		case 5:
			r.Partition = int32(v)
		case 6:
			r.Offset = int64(v)
		case 7:
			r.TimestampMs = int64(v)
		case 8:
			r.Id, err = text(part, "")
		}
		return err
	})
}

func readHeader(b []byte, to []*transformv1.Header) ([]*transformv1.Header, error) {
	h := &transformv1.Header{}
	err := fields(b, func(f protowire.Number, part []byte, _ uint64) (err error) {
		switch f {
		case 1:
			h.Key, err = text(part, "")
		case 2:
			h.Value = part
		}
		return err
	})
	return append(to, h), err
}

func readResult(b []byte, to *transformv1.BatchResult) error {
	block := make([]transformv1.Result, count(b, 2))
	to.Results = make([]*transformv1.Result, 0, len(block))
	return fields(b, func(f protowire.Number, part []byte, v uint64) error {
		switch f {
		case 1:
			to.Id = v
		case 2:
			r := &block[len(to.Results)]
			to.Results = append(to.Results, r)
			return readOne(part, r)
		case 3:
			to.HandlerTimeNs = int64(v)
		case 4:
			to.Stuck = v != 0
		}
		return nil
	})
}

func readOne(b []byte, r *transformv1.Result) error {
	return fields(b, func(f protowire.Number, part []byte, v uint64) (err error) {
		switch f {
		case 1:
			r.Action = transformv1.Action(v)
		case 2:
			o := &transformv1.OutputRecord{}
			r.Records = append(r.Records, o)
			return readOutput(part, o)
		case 3:
			r.Reason, err = text(part, "")
		case 4:
			r.Retriable = v != 0
		case 5:
			r.Trace, err = text(part, "")
		case 6:
			r.RetryAfterMs = int64(v)
		case 7:
			r.Late = v != 0
		case 8:
			r.Ignore = v != 0
		}
		return err
	})
}

func readOutput(b []byte, o *transformv1.OutputRecord) error {
	return fields(b, func(f protowire.Number, part []byte, v uint64) (err error) {
		switch f {
		case 1:
			o.Key = part
		case 2:
			o.Value = part
		case 3:
			o.Headers, err = readHeader(part, o.Headers)
		case 4:
			o.Topic, err = text(part, "")
		case 5:
			o.TimestampMs = int64(v)
		}
		return err
	})
}
