package xlsx

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"
)

const offsetBytes = 8

// sharedStrings is the workbook's table of texts, to which cells refer by number.
type sharedStrings struct {
	// Text number n lies between the offsets n and n+1.
	texts, offsets spool
	count          int64
}

func (s *sharedStrings) read(a *archive, name string) error {
	p, err := a.open(name)
	if err != nil {
		return err
	}
	texts, offsets := bufio.NewWriter(&s.texts), bufio.NewWriter(&s.offsets) // Flush returns their errors
	for offset := uint64(0); ; s.count++ {
		_, _ = offsets.Write(binary.BigEndian.AppendUint64(offsets.AvailableBuffer(), offset))
		start, err := p.find("si")
		if errors.Is(err, io.EOF) {
			return errors.Join(texts.Flush(), offsets.Flush())
		}
		var item richText
		if err == nil {
			err = p.DecodeElement(&item, &start)
		}
		if err != nil {
			return p.explain(err)
		}
		text := item.String()
		_, _ = texts.WriteString(text)
		offset += uint64(len(text))
	}
}

func (s *sharedStrings) lookUp(number string) (string, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	if err != nil || n < 0 || n >= s.count {
		return "", fmt.Errorf("there is no shared string %.20q", number)
	}
	var bounds [2 * offsetBytes]byte
	if _, err := s.offsets.ReadAt(bounds[:], n*offsetBytes); err != nil {
		return "", err
	}
	from, to := binary.BigEndian.Uint64(bounds[:]), binary.BigEndian.Uint64(bounds[offsetBytes:])
	text := make([]byte, to-from)
	_, err = s.texts.ReadAt(text, int64(from))
	return string(text), err
}

func (s *sharedStrings) close() {
	s.texts.close()
	s.offsets.close()
}

// richText is a plain text, or runs with different fonts. It leaves out phonetic hints.
type richText struct {
	Plain string   `xml:"t"`
	Runs  []string `xml:"r>t"`
}

func (t richText) String() string { return unescape(t.Plain + strings.Join(t.Runs, "")) }

var escapes = regexp.MustCompile(`(_x[[:xdigit:]]{4}_)+`)

// unescape decodes the characters that XML cannot hold. Each _xHHHH_ is a code unit of UTF-16.
func unescape(text string) string {
	if !strings.Contains(text, "_x") {
		return text
	}
	return escapes.ReplaceAllStringFunc(text, func(run string) string {
		var units []uint16
		for ; run != ""; run = run[len("_xHHHH_"):] {
			unit, _ := strconv.ParseUint(run[2:6], 16, 16)
			units = append(units, uint16(unit))
		}
		return string(utf16.Decode(units))
	})
}
