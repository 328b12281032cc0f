package testkit

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// FlinkChangelog decodes messages with Flink's canal-json. columns are declared as in Flink SQL. Each
// result is a row's kind (+I, -U, +U or -D), a space, and the row as JSON.
func FlinkChangelog(t testing.TB, columns string, messages [][]byte) []string {
	t.Helper()
	Program(t, "java")
	file := filepath.Join(t.TempDir(), "messages")
	if err := os.WriteFile(file, bytes.Join(messages, []byte("\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := script("flink", columns, file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(out, "\n")
}
