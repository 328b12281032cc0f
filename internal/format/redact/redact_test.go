package redact

import (
	"encoding/hex"
	"encoding/json"
	"html"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

func hide(text, value string) string {
	return Replace(text, Find(text, func(view string) (found []Match) {
		for at := range len(view) {
			if strings.HasPrefix(view[at:], value) {
				found = append(found, Match{at, at + len(value), "#"})
			}
		}
		return found
	}))
}

func TestFormsOfOtherLanguages(t *testing.T) {
	const value = "O'B \"ö\"\\\u00a0😀\n,"
	for name, form := range map[string]string{
		"repr":          `O\'B "ö"\\\xa0😀\n,`,
		"ascii":         `O\'B "\xf6"\\\xa0\U0001f600\n,`,
		"repr of bytes": `O\'B "\xc3\xb6"\\\xc2\xa0\xf0\x9f\x98\x80\n,`,
		"json.dumps":    `O'B \"\u00f6\"\\\u00a0\ud83d\ude00\n,`,
		"repr of JSON":  `O\'B \\"\\u00f6\\"\\\\\\u00a0\\ud83d\\ude00\\n,`,
		"key label":     "O'B \"ö\"\\\\\u00a0😀\n\\,",
		"SQL":           strings.ReplaceAll(value, "'", "''"),
		"CSV":           strings.ReplaceAll(value, `"`, `""`),
	} {
		const around = ` \t 5% a+b `
		if got := hide(around+form+around, value); got != around+"#"+around {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func FuzzFormsOfGo(f *testing.F) {
	f.Add("a<b> \"c\"+'ö\\\x01%41😀", `\ud83d\u12 %4 &#; \`)
	f.Fuzz(func(t *testing.T, value, other string) {
		if len(value) < decodedBytesMin || !utf8.ValidString(value) {
			return
		}
		hide(other, value)
		quoted, _ := json.Marshal(value)
		for _, form := range []string{
			string(quoted), strconv.Quote(value), strconv.QuoteToASCII(value), strconv.Quote(string(quoted)),
			url.QueryEscape(value), url.PathEscape(value), url.QueryEscape(string(quoted)), html.EscapeString(value),
			hex.EncodeToString([]byte(value)),
		} {
			if got := hide(form, value); !strings.Contains(got, "#") || len(got) > len(`"\"#\""`) {
				t.Errorf("%q as %s: got %s", value, form, got)
			}
		}
	})
}
