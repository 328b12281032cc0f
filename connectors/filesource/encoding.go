package filesource

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/millrace/millrace/connectors/configdef"
)

// The encodings that a byte order mark can name.
const (
	utf8Text    = "utf-8"
	utf16Little = "utf-16le"
	utf16Big    = "utf-16be"
)

func isUTF16(name string) bool { return name == utf16Little || name == utf16Big }

// mark is the byte-order mark in UTF-8. Windows writes one at the beginning, and again where files are put together.
var mark = []byte("\xef\xbb\xbf")

// codePage returns the encoding of that name, in which a byte below 0x40 always stands for itself: rows are taken apart
// before they are decoded. UTF-8 and UTF-16 are nil.
func codePage(name string) (encoding.Encoding, error) {
	switch name {
	case "", encodingAuto, utf8Text, utf16Little, utf16Big:
		return nil, nil
	}
	// The web's names first: there latin1 is windows-1252, which files that are called so really have.
	page, err := htmlindex.Get(name)
	if err != nil {
		page, err = ianaindex.IANA.Encoding(name)
	}
	if err != nil || page == nil {
		return nil, fmt.Errorf("unknown encoding %q; use utf-8, utf-16le, utf-16be, windows-1252, gb18030 or another one of the WHATWG encoding standard", name)
	}
	if plain, err := page.NewDecoder().Bytes([]byte("~{\x1b$B,,")); err != nil || string(plain) != "~{\x1b$B,," {
		return nil, fmt.Errorf("the source cannot read files in %s: convert them to UTF-8", name)
	}
	return page, nil
}

// encodingName gives the names of Unicode's encodings one form.
func encodingName(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	switch name {
	case "utf8", "us-ascii", "ascii":
		return utf8Text
	case "utf-16", "utf16", "utf16le":
		return utf16Little
	case "utf16be":
		return utf16Big
	}
	return name
}

// markedEncoding returns the encoding that a file's byte order mark names, or "" without a mark.
// unicode.BOMOverride does not tell its choice, which a task needs to continue at a byte offset.
func markedEncoding(head []byte) string {
	switch {
	case bytes.HasPrefix(head, mark):
		return utf8Text
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return utf16Little
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		return utf16Big
	}
	return ""
}

var (
	errZeroBytes = configdef.Errorf("the text has zero bytes, as UTF-16 without a byte order mark has: set %s to "+
		"utf-16le or utf-16be, or save the file as UTF-8", configdef.Ref(Encoding))
	errNotUTF16 = configdef.Errorf("the file has no line end in the declared form of UTF-16: set %s to the file's "+
		"encoding, or save the file with a byte order mark", configdef.Ref(Encoding))
)

// zeroInText matches a zero byte in the first line, or a single one after a line end. Longer runs
// before a line are holes (see skipHole), and a value of a later row may contain zero bytes.
var zeroInText = regexp.MustCompile(`\A\x00*[^\x00\r\n]+\x00|[\r\n]\x00([^\x00]|\z)`)

// checkWidth refuses the decoded beginning of a file that is UTF-16 although that is not declared,
// or the reverse. No decoder fails on these: zero bytes are valid UTF-8, and almost all pairs of
// bytes are valid UTF-16.
func checkWidth(head []byte, wide, ended bool) error {
	if bytes.IndexByte(head, 0) >= 0 && zeroInText.Match(head) {
		return errZeroBytes
	}
	if !wide || bytes.HasPrefix(head, mark) || bytes.ContainsAny(head, "\r\n,{") {
		return nil
	}
	if !ended && len(head) < bufferBytes {
		return errPartial
	}
	return errNotUTF16
}

// decoded makes UTF-8 of UTF-16; other text stays as it is, and is decoded row by row.
func decoded(name string, r io.Reader) io.Reader {
	switch name {
	case utf16Little:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder().Reader(r)
	case utf16Big:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder().Reader(r)
	}
	return r
}

// utf16Width is how many bytes a text has in UTF-16.
func utf16Width(text []byte) int64 {
	n := int64(2 * utf8.RuneCount(text))
	for _, b := range text {
		if b >= 0xf0 { // it begins one of the characters that take four
			n += 2
		}
	}
	return n
}

// decoder makes UTF-8 of rows.
type decoder struct {
	page *encoding.Decoder // nil: they are UTF-8 already
	name string
}

func decoderOf(name string) (decoder, error) {
	page, err := codePage(name)
	if err != nil || page == nil {
		return decoder{name: name}, err
	}
	return decoder{page.NewDecoder(), name}, nil
}

// row returns a row in UTF-8, without a mark before it. Its errors quote no text, because a step
// may mask it.
func (d decoder) row(text []byte) ([]byte, error) {
	switch {
	case d.page != nil:
		var err error
		if text, err = d.page.Bytes(text); err != nil {
			return nil, err
		}
	case isUTF16(d.name): // decoded has converted it
		text = bytes.TrimPrefix(text, mark)
	default:
		text = bytes.TrimPrefix(text, mark)
		if utf8.Valid(text) {
			return text, nil
		}
		_, at, _ := encoding.UTF8Validator.Transform(make([]byte, len(text)), text, true)
		return nil, configdef.Errorf("byte 0x%X at position %d is not valid UTF-8: save the whole file as UTF-8, or "+
			"set %s to its encoding, such as windows-1252 or gb18030. That setting also applies to the source's "+
			"UTF-8 files, unless they have a byte order mark", text[at], at+1, configdef.Ref(Encoding))
	}
	// The decoders replace invalid bytes without an error.
	if at := bytes.Index(text, []byte("\uFFFD")); at >= 0 {
		return nil, configdef.Errorf("character %d is not valid in %s: correct the file, or set %s to its encoding",
			utf8.RuneCount(text[:at])+1, d.name, configdef.Ref(Encoding))
	}
	return text, nil
}
