package webhooksource

import (
	"bytes"
	"compress/gzip"
	"errors"
	"net/http"
	"strings"
	"testing"
)

func gzipped(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write([]byte(text))
	_ = z.Close()
	return b.String()
}

// Bodies as programs send them become UTF-8, or are refused with the cause: what is no text must not reach the topic.
func TestTextOfBodies(t *testing.T) {
	t.Parallel()
	const most = 1000
	for name, x := range map[string]struct{ body, coding, kind, want, err string }{
		"plain":   {`{"a":"é"}`, "", "application/json", `{"a":"é"}`, ""},
		"gzip":    {gzipped(`{"a":1}`), "gzip", "application/json", `{"a":1}`, ""},
		"a mark":  {"\xef\xbb\xbf{}", "", "", "{}", ""},
		"latin1":  {"{\"a\":\"\xe9\"}", "", "application/json; charset=iso-8859-1", `{"a":"é"}`, ""},
		"utf-16":  {"\xff\xfe{\x00}\x00", "", "application/json; charset=utf-16", "{}", ""},
		"curl -d": {`{"a":1}`, "", "application/x-www-form-urlencoded", `{"a":1}`, ""},
		"a form": {
			"payload=%7B%7D", "", "application/x-www-form-urlencoded", "",
			"have the sender send application/json",
		},
		"no UTF-8":          {"{\"a\":\"\xe9\"}", "", "application/json", "", "not UTF-8"},
		"undeclared UTF-16": {"{\x00}\x00", "", "application/json", "", "Content-Type must name its charset"},
		"another charset":   {"\"\x81\"", "", "application/json; charset=shift_jis", "", "not shift_jis"},
		"a mark and latin1": {"\ufeff\"é\"", "", "application/json; charset=latin1", `"é"`, ""},
		"a mark, no UTF-8":  {"\ufeff\"\xe9\"", "", "application/json", "", "not UTF-8"},
		"U+FFFD as sent":    {"\"\uFFFD\"", "", "application/json", "\"\uFFFD\"", ""},
		"an unknown coding": {"x", "br", "", "", "send gzip"},
		"no gzip":           {"{}", "gzip", "", "", "cannot decompress the body"},
		"a bomb":            {gzipped(strings.Repeat(" ", 1<<20)), "gzip", "", "", errLarge.Error()},
	} {
		got, err := textOf([]byte(x.body), http.Header{"Content-Encoding": {x.coding}, "Content-Type": {x.kind}}, most)
		if err == nil {
			err = errors.New("")
		}
		if string(got) != x.want || !strings.Contains(err.Error(), x.err) || (x.err == "") != (err.Error() == "") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
