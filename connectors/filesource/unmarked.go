package filesource

import (
	"errors"
	"io"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
)

// isUnmarkedUTF8 reports whether a file is in UTF-8, although the config names a code page. It
// examines one or two buffers from the first byte beyond ASCII.
func (j *job) isUnmarkedUTF8() (bool, error) {
	page, err := codePage(j.encoding)
	if page == nil {
		return false, err
	}
	t, err := j.openText(0, &form{})
	if err != nil {
		return false, err
	}
	defer t.close()
	for err == nil && len(t.rest()) < bufferBytes {
		err = t.more()
		ascii := slices.IndexFunc(t.rest(), func(b byte) bool { return b >= utf8.RuneSelf })
		if ascii < 0 {
			ascii = len(t.rest())
		}
		t.take(ascii)
	}
	// The reader of the rows reports a damaged archive, after the rows that precede the damage.
	if j.c.err != nil && !errors.Is(j.c.err, io.EOF) {
		return false, j.c.err
	}
	return showsUTF8(t.rest(), page), nil
}

// showsUTF8 reports whether a sample is valid UTF-8, and not just by chance, as É’ of windows-1252
// is. The sample may end within a character.
func showsUTF8(sample []byte, page encoding.Encoding) bool {
	const enough, lastLatin = 8, 'ž'
	singleBytes, isSingle := page.(*charmap.Charmap)
	evidence, seen := 0, map[rune]bool{}
	for utf8.FullRune(sample) {
		r, size := utf8.DecodeRune(sample)
		sample = sample[size:]
		if r == utf8.RuneError && size == 1 {
			return false
		}
		if size == 1 || seen[r] {
			continue
		}
		seen[r] = true
		switch {
		case isSingle && (size > 2 || r <= lastLatin || hasRune(singleBytes, r)):
			evidence += enough
		case size > 2:
			evidence += enough / 2
		default:
			evidence++
		}
	}
	return evidence >= enough
}

func hasRune(page *charmap.Charmap, r rune) bool {
	_, has := page.EncodeRune(r)
	return has
}

// addsCodePage reports whether a change of file.encoding only names a code page. All earlier rows were
// then in Unicode, and such files are still recognised.
func addsCodePage(before, after string) bool {
	page, _ := codePage(encodingName(after))
	was := encodingName(before)
	return page != nil && (was == encodingAuto || was == utf8Text)
}

// recheckEncoding returns the form of a partly read file, whose beginning may have been read before the
// config named a code page. A task checks each file once, because that may read all of it.
func (j *job) recheckEncoding(f *form) (*form, error) {
	if j.p.At == 0 || f.Encoding != "" || j.encoding == encodingAuto {
		return f, nil
	}
	if _, isChecked := j.notUTF8.Load(j.name); isChecked {
		return f, nil
	}
	isUTF8, err := j.isUnmarkedUTF8()
	if err != nil {
		return nil, err
	}
	if !isUTF8 {
		j.notUTF8.Store(j.name, true)
		return f, nil
	}
	marked := *f
	marked.Encoding = utf8Text
	j.p.Form = &marked
	return &marked, nil
}
