package definition

import (
	"strings"
	"testing"
)

func withSource(url string) string { return edited("mysql://cdc:s3cret@db/shop", url) }

func TestBadRecordSourcesNameTheLine(t *testing.T) {
	t.Parallel()
	for source, says := range map[string]string{
		"mysql://cdc@db/shop\n    key: [id]":             "line 3: sources[0]: a database has its own tables",
		"kafka:///t\n    columns: {a: bigit}":            `line 4: sources[0].columns.a: the type "bigit" is unknown`,
		"kafka:///t\n    columns: {a: text from b}":      "line 4: sources[0].columns.a: after from",
		"kafka:///t\n    columns: {a: \"decimal(2,4)\"}": "P counts all digits",
		"kafka:///t\n    key: [a, a]":                    "line 4: sources[0].key[0]: write each key column once",
		"kafka:///t\n    table: a.b":                     "line 4: sources[0].table",
		"kafka://host":                                   "needs a topic",
		"redis://cache/0":                                "add ?stream=NAME",
	} {
		if _, err := ParseFile([]byte(withSource(source))); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s\ngot %v, want %s", source, err, says)
		}
	}
}
