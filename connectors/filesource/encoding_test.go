package filesource

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/unicode"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

var (
	unmarkedLittle = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	unmarkedBig    = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
)

// A file in another encoding than the declared one gives only errors, which name the key.
func TestUndeclaredEncoding(t *testing.T) {
	t.Parallel()
	const table, event = "id,name\n1,Zoë\n", `{"name":"Zoë"}`
	for title, c := range map[string]struct{ name, text, declared string }{
		"windows-1252":            {"a.csv", encoded(t, charmap.Windows1252, table), "auto"},
		"in the header":           {"a.csv", encoded(t, charmap.Windows1252, "id,Größe\n1,2\n"), "auto"},
		"in JSON lines":           {"a.jsonl", encoded(t, charmap.Windows1252, event), "auto"},
		"in a JSON array":         {"a.json", encoded(t, charmap.Windows1252, "[\n"+event+"\n]"), "auto"},
		"gb18030":                 {"a.csv", encoded(t, simplifiedchinese.GB18030, "id,name\n1,张三\n"), "auto"},
		"shift_jis":               {"a.csv", encoded(t, japanese.ShiftJIS, "id,name\n1,山田\n"), "utf-8"},
		"another code page":       {"a.csv", encoded(t, charmap.Windows1252, table), "shift_jis"},
		"UTF-16LE":                {"a.csv", encoded(t, unmarkedLittle, table), "auto"},
		"UTF-16BE":                {"a.csv", encoded(t, unmarkedBig, table), "auto"},
		"UTF-16 as a code page":   {"a.csv", encoded(t, unmarkedLittle, table), "windows-1252"},
		"UTF-16 in one line":      {"a.jsonl", encoded(t, unmarkedBig, event), "auto"},
		"UTF-16 without ASCII":    {"a.csv", encoded(t, unmarkedLittle, "имя\nЯн\n"), "auto"},
		"UTF-16 with a byte 0x0A": {"a.csv", encoded(t, unmarkedLittle, "上,b\n1,2\n"), "auto"},
		"the other byte order":    {"a.csv", encoded(t, unmarkedBig, table), "utf-16le"},
		"UTF-8 as UTF-16":         {"a.csv", table, "utf-16"},
		"half a surrogate pair":   {"a.jsonl", "\xff\xfe\"\x00\x3d\xd8\"\x00\n\x00", "auto"},
		"UTF-32":                  {"a.csv", "\xff\xfe\x00\x00a\x00\x00\x00\n\x00\x00\x001\x00\x00\x00", "auto"},
	} {
		values := all(t, c.name, c.text, 100, Encoding, c.declared)
		if len(values) == 0 {
			t.Errorf("%s: no error", title)
		}
		for _, v := range values {
			if bad, ok := v.(*record.Unreadable); !ok || !strings.Contains(bad.Err.Error(), "set file.encoding") {
				t.Errorf("%s: got %v", title, v)
			}
		}
	}
}

func TestMarkOrDeclaredEncodingDecides(t *testing.T) {
	t.Parallel()
	const head = "id,name\n1,a\n2,"
	for _, c := range []struct{ text, declared, want string }{
		{head + "Zo\xeb\n", "windows-1252", "Zoë"},
		{head + "JOS\xc9\x92S\n", "windows-1252", "JOSÉ’S"}, // also valid UTF-8
		{head + "Zoë\n", "windows-1252", "ZoÃ«"},
		{"\ufeff" + head + "Zoë\n", "windows-1252", "Zoë"},
		{"\ufeff" + head + "Zoë\n", "utf-16", "Zoë"},
		{encoded(t, unmarkedBig, head+"Zoë\n"), "utf-16be", "Zoë"},
		{encoded(t, unmarkedBig, "\ufeff"+head+"Zoë\n"), "utf-16le", "Zoë"},
		{head + "a\x00b\x00\n", "auto", `a\u0000b\u0000`},
		{head + "\uFFFD\n", "auto", "\uFFFD"},
	} {
		got := texts(all(t, "a.csv", c.text, 1, Encoding, c.declared))
		if len(got) != 2 || got[1] != `{"id":"2","name":"`+c.want+`"}` {
			t.Errorf("%q as %s: got %q, want %s", c.text, c.declared, got, c.want)
		}
	}
}

// A partly read file continues in the encoding of its offset, or else of its mark.
func TestOffsetKeepsEncoding(t *testing.T) {
	t.Parallel()
	const table = "id,name\n1,Zoë\n2,Köln\n"
	for title, c := range map[string]struct{ text, before, stored, after string }{
		"a mark that the offset lacks": {"\ufeff" + table, "auto", "", "windows-1252"},
		"UTF-8 without a mark":         {table, "auto", utf8Text, "windows-1252"},
		"UTF-16 without a mark":        {encoded(t, unmarkedLittle, table), utf16Little, utf16Little, "auto"},
	} {
		dir, k := t.TempDir(), &topic{}
		appendTo(t, filepath.Join(dir, "a.csv"), c.text)
		s := opened(t, k, Path, dir, BatchSize, "1", Encoding, c.before)
		b, err := s.Poll(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		p, err := decodePosition(b.Offset.Position)
		if err != nil {
			t.Fatal(err)
		}
		p.Form = &form{Encoding: c.stored}
		b.Offset.Position = p.encode()
		k.commit(t, s, []*connectors.Batch{b})
		_ = s.Close()
		got := texts(rest(t, dir, k, 1, Encoding, c.after))
		if want := []string{`{"id":"1","name":"Zoë"}`, `{"id":"2","name":"Köln"}`}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", title, got, want)
		}
	}
}
