package join

import (
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// A stored row starts with its place: the partition and the offset of its last record. The number of its fields
// follows, and then each field's name, type and value. Protobuf would need three allocations to read each field.
const placeBytes = 12

func placeOf(stored []byte) (partition int32, offset int64) {
	return int32(binary.BigEndian.Uint32(stored)), int64(binary.BigEndian.Uint64(stored[4:]))
}

func encodeRow(partition int32, offset int64, row change.Row) []byte {
	size := placeBytes + 2
	for _, f := range row {
		size += len(f.Name) + len(f.Value) + 4
	}
	b := binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(partition))
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(b, uint64(offset)), uint16(len(row)))
	for _, f := range row {
		b = protowire.AppendBytes(append(protowire.AppendString(b, f.Name), byte(f.Type)), f.Value)
	}
	return b
}

var errDamaged = connectors.WithCode(
	errors.New("a row of the state is damaged"), connectors.CodeStateDamaged, connectors.ActionReset)

// decodeRow returns nil for nil. The values share the memory of stored.
func decodeRow(stored []byte) (change.Row, error) {
	row, _, err := splitRow(stored)
	return row, err
}

// splitRow is decodeRow that also returns the bytes behind the fields. Only masks.go writes any.
func splitRow(stored []byte) (_ change.Row, trailer []byte, _ error) {
	if stored == nil {
		return nil, nil, nil
	}
	if len(stored) < placeBytes+2 {
		return nil, nil, errDamaged
	}
	count, rest := binary.BigEndian.Uint16(stored[placeBytes:]), stored[placeBytes+2:]
	fields, row := make([]change.Field, count), make(change.Row, count)
	for i := range row {
		var n int
		f := &fields[i]
		if f.Name, n = protowire.ConsumeString(rest); n < 0 || n == len(rest) {
			return nil, nil, errDamaged
		}
		f.Type, rest = transformv1.Type(rest[n]), rest[n+1:]
		if f.Value, n = protowire.ConsumeBytes(rest); n < 0 {
			return nil, nil, errDamaged
		}
		row[i], rest = f, rest[n:]
	}
	return row, rest, nil
}
