package filesource

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

// Files from the tests and bug reports of other connectors; internal/dev/peer-cases.md names the reports. The task
// restarts after each record.
func TestReportedFiles(t *testing.T) {
	t.Parallel()
	sample := func(name string) string {
		b, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	const one, two, array = `{"a":1}`, `{"a":2}`, `[{"a":1},{"a":2}]`
	objects, rows := []string{one, two}, []string{`{"a":"1","b":"2"}`, `{"a":"3","b":"4"}`}
	for title, c := range map[string]struct {
		name, text   string
		want, config []string
	}{
		"an array that begins with [{":    {"a.json", "[{\n \"a\": 1\n},{\n \"a\": 2\n}]", objects, nil},
		"an array with commas in front":   {"a.json", "[ {\"a\":1}\n, {\"a\":2}\n]", objects, nil},
		"an array with CR":                {"a.json", "[\r{\"a\":1},\r{\"a\":2}\r]", objects, nil},
		"an array in one line":            {"a.json", array + "\n", objects, nil},
		"an empty array":                  {"a.json", "[]", nil, nil},
		"an array in JSON lines":          {"a.jsonl", array + "\n", []string{array}, nil},
		"an array in declared JSON lines": {"a.json", array, []string{array}, []string{Format, formatJSON}},
		"an array in each line":           {"a.json", array + "\n" + array, []string{array, array}, nil},
		"objects over lines":              {"a.json", "{\"a\":\n1}\n{\"a\":\n2}", objects, nil},
		"objects without line ends":       {"a.json", one + two, objects, nil},
		"a first line that is cut off":    {"a.json", "{\"a\":\n" + one + "\n", []string{`bad {"a":`, one}, nil},
		"a brace too many": {
			"a.jsonl", one + "}\n", []string{"bad " + one + "}"}, []string{"transforms", "x"},
		},
		"tabs":             {"a.tsv", "a\tb\n1\t2\n3\t4\n", rows, nil},
		"Hive's separator": {"a.csv", "a\x01b\n1\x012\n3\x014\n", rows, []string{Separator, "\x01"}},
		"bzip2":            {"a.csv.bz2", sample("rows.csv.bz2"), rows, nil},
		"Avro with bzip2":  {"a.avro", sample("bzip2.avro"), []string{`{"a":"x"}`, `{"a":"y"}`}, nil},
		"an empty file":    {"a.csv", "", nil, nil},
		"only a header":    {"a.csv", "a,b\n", nil, nil},
	} {
		if got := texts(all(t, c.name, c.text, 1, c.config...)); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", title, got, c.want)
		}
	}
}

// A file that is not text is one error, which says what the file is.
func TestNotText(t *testing.T) {
	t.Parallel()
	for says, text := range map[string]string{
		"add .gz":          string(written(t, ".csv.gz", rowsOf(1, 3))),
		"add .zst":         string(written(t, ".csv.zst", rowsOf(1, 3))),
		"a Parquet file":   string(written(t, ".parquet", rowsOf(1, 3))),
		"an Avro file":     string(written(t, ".avro", rowsOf(1, 3))),
		"file.format=xlsx": "PK\x03\x04\x14\x00\n\x08,\n",
	} {
		values := all(t, "a.csv", text, 100)
		if len(values) != 1 {
			t.Fatalf("%s: %q", says, texts(values))
		}
		if bad, ok := values[0].(*record.Unreadable); !ok || !strings.Contains(bad.Err.Error(), says) {
			t.Errorf("%s: %v", says, values[0])
		}
	}
}

// file.path may be a link to a directory. Files of one name in two subdirectories are two files.
func TestLinkedDirectory(t *testing.T) {
	t.Parallel()
	dir, link, k := t.TempDir(), filepath.Join(t.TempDir(), "in"), &topic{}
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "sub"), 0o755); err != nil {
		t.Fatal(err)
	}
	appendTo(t, filepath.Join(dir, "a.jsonl"), "1\n")
	appendTo(t, filepath.Join(dir, "sub", "a.jsonl"), "2\n")
	until(t, opened(t, k, Path, link, AtOnce, "1"), k, func() bool { return len(k.values) == 2 })
	if got := texts(k.values); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("%q", got)
	}
}
