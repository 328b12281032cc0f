package clickhousesink

import (
	"encoding/binary"
	"slices"

	"github.com/go-faster/city"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// compressor appends data to dst, compressed, and says by which method of ClickHouse's.
type compressor func(dst, data []byte) ([]byte, byte)

// Methods of ClickHouse's frames.
const (
	methodNone = 0x02
	methodLZ4  = 0x82
	methodZSTD = 0x90
)

var compressors = map[string]compressor{"none": nil, "lz4": compressLZ4, "zstd": compressZSTD}

func compressLZ4(dst, data []byte) ([]byte, byte) {
	at := len(dst)
	dst = slices.Grow(dst, lz4.CompressBlockBound(len(data)))
	dst = dst[:at+lz4.CompressBlockBound(len(data))]
	n, err := lz4.CompressBlock(data, dst[at:], nil)
	if err != nil || n == 0 { // it does not get smaller
		return append(dst[:at], data...), methodNone
	}
	return dst[:at+n], methodLZ4
}

// zstdWriter has no state of its own in EncodeAll, which may be called at the same time.
var zstdWriter, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))

func compressZSTD(dst, data []byte) ([]byte, byte) {
	return zstdWriter.EncodeAll(data, dst), methodZSTD
}

// frameSize is how much of the data is in one frame, as the server writes them.
const frameSize = 1 << 20

// frames appends data as ClickHouse's own compressed frames, which every version reads with decompress=1: the hash of what follows, the method, the
// sizes with and without compression, the data.
func frames(out []byte, c compressor, data []byte) []byte {
	for len(data) > 0 {
		part := data[:min(len(data), frameSize)]
		data = data[len(part):]
		at := len(out)
		out = append(out, make([]byte, 25)...)
		var method byte
		out, method = c(out, part)
		f := out[at:]
		f[16] = method
		binary.LittleEndian.PutUint32(f[17:], uint32(len(f)-16))
		binary.LittleEndian.PutUint32(f[21:], uint32(len(part)))
		h := city.CH128(f[16:])
		binary.LittleEndian.PutUint64(f, h.Low)
		binary.LittleEndian.PutUint64(f[8:], h.High)
	}
	return out
}
