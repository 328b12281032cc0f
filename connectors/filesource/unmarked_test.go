package filesource

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/simplifiedchinese"

	"github.com/millrace/millrace/connectors"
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

// A user names a code page for one file while another one, in UTF-8, is partly read.
func TestCodePageLeavesPartlyReadUTF8(t *testing.T) {
	t.Parallel()
	dir, k := t.TempDir(), &topic{}
	if err := os.WriteFile(filepath.Join(dir, "a.csv"), []byte("id,name\n1,Zoë\n2,Liège\n3,Köln\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	s := opened(t, k, Path, dir, BatchSize, "1")
	b, err := s.Poll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	k.commit(t, s, []*connectors.Batch{b})
	_ = s.Close()
	got := strings.Join(texts(rest(t, dir, k, 1, Encoding, "windows-1252")), "")
	if want := `{"id":"1","name":"Zoë"}{"id":"2","name":"Liège"}{"id":"3","name":"Köln"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
