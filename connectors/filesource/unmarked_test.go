package filesource

import (
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/simplifiedchinese"
)

func TestUTF8AmongFilesOfCodePage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ page, written, want string }{
		{"windows-1252", "Zoë", "Zoë"},
		{"windows-1252", "Jiř", "Jiř"},
		{"windows-1251", "Ян", "Ян"},
		{"gb18030", "张三", "张三"},
		{"windows-1252", "Zo\xeb", "Zoë"},
		// These two are valid UTF-8 by chance.
		{"windows-1252", encoded(t, charmap.Windows1252, "JOSÉ’S"), "JOSÉ’S"},
		{"gb18030", encoded(t, simplifiedchinese.GB18030, "毛茅"), "毛茅"},
	} {
		const head = "id,name\n1,"
		for _, padding := range []int{1, bufferBytes - len(head+"\n2,Zo") - 1, 3 * bufferBytes} {
			text := head + strings.Repeat("x", padding) + "\n2," + c.written + "\n"
			got := texts(all(t, "a.csv", text, 1, Encoding, c.page))
			if len(got) != 2 || got[1] != `{"id":"2","name":"`+c.want+`"}` {
				t.Errorf("%s after %d bytes: got %.50q, want %s", c.page, padding, got, c.want)
			}
		}
	}
}
