package webclient

import (
	"bytes"
	"cmp"
	"fmt"
	"mime"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// UTF8 decodes a body of JSON by its byte order mark, or else by the charset of its Content-Type,
// which defaults to UTF-8. Invalid bytes are an error, because readers of the topic fail on them.
func UTF8(body []byte, contentType string) ([]byte, error) {
	_, params, _ := mime.ParseMediaType(contentType)
	charset := cmp.Or(params["charset"], "UTF-8")
	declared, err := htmlindex.Get(charset)
	if err != nil {
		return nil, fmt.Errorf("the charset %q is not known", charset)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(declared.NewDecoder()), body)
	// The decoders replace invalid bytes without an error. Zero bytes come from undeclared UTF-16.
	replacement := []byte("\uFFFD")
	hasReplaced := bytes.Count(text, replacement) > bytes.Count(body, replacement)
	if err != nil || hasReplaced || !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return nil, fmt.Errorf("the text is not %s: the header Content-Type must name its charset", charset)
	}
	return text, nil
}
