package mysqlcdc

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"uuid"

	"github.com/millrace/millrace/connectors/record"
)

// printedType is a type of MariaDB that the binlog has as BINARY(size) and a SELECT returns as text. Events have the
// text, as a column of the family CHAR.
type printedType struct {
	size, length int // bytes in the binlog; characters of the longest text
	appendText   func(text, value []byte) []byte
}

var printedTypes = map[string]*printedType{
	"uuid":  {16, 36, func(text, v []byte) []byte { return append(text, uuid.UUID(v).String()...) }},
	"inet4": {4, 15, appendInet4},
	"inet6": {16, 39, appendInet6},
}

// describePrinted completes a column of such a type, and leaves other columns alone.
func describePrinted(c *record.Column) {
	if p := printedTypes[c.Type]; p != nil {
		c.Family, c.Length, c.Charset = record.FamilyChar, p.length, "ascii"
	}
}

func appendInet4(text, v []byte) []byte { return netip.AddrFrom4([4]byte(v)).AppendTo(text) }

// appendInet6 writes an address as MariaDB does. Unlike netip, it shortens a single group of zeros, too, and writes
// IPv4-compatible addresses with dots.
func appendInet6(text, v []byte) []byte {
	group := func(i int) uint16 { return binary.BigEndian.Uint16(v[2*i:]) }
	gap, gapLength := -1, 0 // the first of the longest runs of zeros
	for i, run := 0, 0; i < 8; i++ {
		if run++; group(i) != 0 {
			run = 0
		} else if run > gapLength {
			gap, gapLength = i+1-run, run
		}
	}
	switch {
	case gap == 0 && gapLength == 6:
		return appendInet4(append(text, "::"...), v[12:])
	case gap == 0 && gapLength == 5 && group(5) == 0xffff:
		return appendInet4(append(text, "::ffff:"...), v[12:])
	}
	for i := 0; i < 8; i++ {
		if i == gap {
			text = append(text, "::"...)
			i += gapLength - 1
			continue
		}
		if i > 0 && i != gap+gapLength {
			text = append(text, ':')
		}
		text = strconv.AppendUint(text, uint64(group(i)), 16)
	}
	return text
}
