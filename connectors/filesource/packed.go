package filesource

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"

	"github.com/millrace/millrace/connectors/configdef"
)

// unpacked undoes a file's compression.
func unpacked(name string, r io.Reader) (io.Reader, func(), error) {
	switch name = strings.ToLower(name); {
	case strings.HasSuffix(name, ".gz"):
		z, err := gzip.NewReader(r)
		return z, func() {}, err
	case strings.HasSuffix(name, ".bz2"):
		return bzip2.NewReader(r), func() {}, nil
	case strings.HasSuffix(name, ".xz"):
		z, err := xz.NewReader(bufio.NewReader(r))
		return z, func() {}, err
	case strings.HasSuffix(name, ".zst"):
		z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(256<<20))
		if err != nil {
			return nil, nil, err
		}
		return z, z.Close, nil
	}
	return r, func() {}, nil
}

func packed(name string) bool { return unpackedName(name) != strings.ToLower(name) }

// unpackedName is a file's name in lower case, without what compression adds to it.
func unpackedName(name string) string {
	name = strings.ToLower(name)
	for _, end := range []string{".gz", ".bz2", ".xz", ".zst"} {
		name = strings.TrimSuffix(name, end)
	}
	return name
}

const repack = ": unpack it, or compress it with gzip, bzip2, xz or zstd"

// binaryFiles says what a file is, by its first bytes.
var binaryFiles = map[string]string{
	"\x1f\x8b\x08":           "is compressed with gzip: add .gz to its name",
	"\x28\xb5\x2f\xfd":       "is compressed with zstd: add .zst to its name",
	"BZh91AY&SY":             "is compressed with bzip2: add .bz2 to its name",
	"\xfd7zXZ\x00":           "is compressed with xz: add .xz to its name",
	"\x04\x22\x4d\x18":       "is compressed with LZ4" + repack,
	"\xff\x06\x00\x00sNaPpY": "is compressed with Snappy" + repack,
	"\x1f\x9d":               "is compressed with compress (.Z)" + repack,
	"\xd0\xcf\x11\xe0":       "is an old or encrypted Office file: save it as .xlsx without a password, or as CSV",
}

// otherFormats is like binaryFiles, for the files that the source can read with another format.
var otherFormats = map[string]configdef.Phrase{
	"PK\x03\x04": configdef.Phrasef("is a ZIP archive or an Excel workbook: unpack it, or set %s",
		configdef.Ref(Format+"="+formatExcel)),
	"PAR1\x15": configdef.Phrasef("is a Parquet file: set %s", configdef.Ref(Format+"="+formatParquet)),
	"Obj\x01":  configdef.Phrasef("is an Avro file: set %s", configdef.Ref(Format+"="+formatAvro)),
}

// checkText returns an error if the first bytes of a file show that it is not text.
func checkText(head []byte) error {
	for magic, what := range binaryFiles {
		if bytes.HasPrefix(head, []byte(magic)) {
			return errors.New("the file " + what)
		}
	}
	for magic, what := range otherFormats {
		if bytes.HasPrefix(head, []byte(magic)) {
			return configdef.Errorf("the file %s", what)
		}
	}
	return nil
}

// avroCodec is a codec of Avro that the Avro library lacks. It can only read.
type avroCodec struct{ name, ending string }

var avroBzip2, avroXZ = avroCodec{"bzip2", ".bz2"}, avroCodec{"xz", ".xz"}

func (c avroCodec) Name() string { return c.name }

func (avroCodec) Close() error { return nil }

func (avroCodec) Compress([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func (c avroCodec) Decompress(block []byte) ([]byte, error) {
	const bytesMax = 64 << 20
	r, done, err := unpacked(c.ending, bytes.NewReader(block))
	if err != nil {
		return nil, err
	}
	defer done()
	out, err := io.ReadAll(io.LimitReader(r, bytesMax+1))
	if len(out) > bytesMax {
		return nil, fmt.Errorf("a block has more than %d MiB after decompression", bytesMax>>20)
	}
	return out, err
}
