package filesource

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/millrace/millrace/connectors/configdef"
)

// The encodings that recognise finds by itself.
const (
	utf8Text    = "utf-8"
	utf16Little = "utf-16le"
	utf16Big    = "utf-16be"
)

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

// unicodeForm finds UTF-16 by its mark, or by the zero bytes beside what is ASCII. Empty: it is none.
func unicodeForm(head []byte) string {
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		return utf16Little
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		return utf16Big
	}
	var zeros [2]int
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	// Text in any script has ASCII line ends and separators; a zero byte in UTF-8 is a character that hardly occurs.
	switch least := max(len(head)/10, 2); {
	case zeros[1] >= least && zeros[0] == 0:
		return utf16Little
	case zeros[0] >= least && zeros[1] == 0:
		return utf16Big
	}
	return ""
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

// row returns a row in UTF-8, without a mark before it.
func (d decoder) row(text []byte) ([]byte, error) {
	if d.page == nil {
		text = bytes.TrimPrefix(text, mark)
		if utf8.Valid(text) {
			return text, nil
		}
		at := 0
		for r, n := utf8.DecodeRune(text); r != utf8.RuneError || n > 1; r, n = utf8.DecodeRune(text[at:]) {
			at += n
		}
		// The errors quote no text, because a step may mask it.
		return nil, configdef.Errorf("byte 0x%X at position %d is not valid UTF-8: set %s to the file's encoding, such "+
			"as windows-1252 or gb18030, or save the whole file as UTF-8", text[at], at+1, configdef.Ref(Encoding))
	}
	out, err := d.page.Bytes(text)
	if err != nil {
		return nil, err
	}
	if at := bytes.IndexRune(out, utf8.RuneError); at >= 0 {
		return nil, configdef.Errorf("character %d is not valid in %s=%s", utf8.RuneCount(out[:at])+1,
			configdef.Ref(Encoding), d.name)
	}
	return out, nil
}
