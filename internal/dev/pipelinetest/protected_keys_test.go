package pipelinetest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

const keyMasker = `import json, urllib.parse
from hashlib import sha256
from millrace import on_change

@on_change(name="f", deletes=True, deterministic=True)
def handle(c):
    if c.row.get("n") == 13:
        print(c.row, json.dumps(c.row), urllib.parse.urlencode(c.row), flush=True)
        raise ValueError(f"bad row {c.row!r} {json.dumps(c.row)}")
    if c.row.get("n") != 15:
        c.replace("who", lambda s: sha256(s.encode()).hexdigest()[:12])
        c.replace("card", lambda s: "***")
    return c
`

// I11, I5: rows with a protected key stay apart, and no escaping shows their values.
func TestProtectedKeys(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE acc (org text, who text, card text, n int, PRIMARY KEY (org, who))")
	r.deployPythonText("f", keyMasker, "none")
	r.apply(r.file("protect: [acc.who, acc.card], steps: [{function: f, tables: [acc], on_error: suspend-row}]", "", ""))
	r.wait("p")
	r.write(`INSERT INTO acc VALUES ('o', 'secret-a', 'secret-''"\ ü', 13), ('o', 'secret-b', 'secret-北😀', 13),
		('o', 'secret-O''B, "Jr"', 'secret-<&>', 13), ('o', 'xy', NULL, 13)`)
	parkedKeys := func() (keys []string) {
		var list api.ParkedRows
		check(t, json.Unmarshal(output(t, r.pipeline("suspended", "list", "p", "--json")), &list))
		for _, row := range list.Rows {
			if keys = append(keys, row.Key); !strings.HasPrefix(row.Key, "org=o, who=(protected:") {
				t.Errorf("a parked row has the key %s", row.Key)
			}
		}
		return keys
	}
	requireVerdict := func(key, want string) {
		t.Helper()
		out := string(output(t, r.pipeline("trace", "p", "acc", key, "--json")))
		if isRejected := strings.Contains(out, `"rejected"`); isRejected != (want == "rejected") {
			t.Errorf("the row %s must be %s:\n%s", key, want, out)
		}
	}
	r.requireHeld("suspended rows of the table: 4")
	keys := parkedKeys()
	requireVerdict("o,secret-b", "rejected")
	requireVerdict(`org=o, who=secret-O'B\, "Jr"`, "rejected")
	requireVerdict("o,secret-c", "absent")

	dir := filepath.Join(t.TempDir(), "f")
	check(t, os.Mkdir(dir, 0o755))
	check(t, os.WriteFile(filepath.Join(dir, "f.py"), []byte(keyMasker), 0o600))
	dev := r.command("function", "dev", "--failed", "--pipeline", "p", "--save-test", "--timeout", "2m")
	dev.Dir = dir
	shown, _ := dev.CombinedOutput() // the function still fails
	expectTexts(t, string(shown), append(keys, "except those of who, card")...)
	tests, _ := filepath.Glob(filepath.Join(dir, "test_*.py"))
	for _, path := range tests {
		text, err := os.ReadFile(path)
		check(t, err)
		requireMasked(t, path, string(text))
	}
	if len(tests) != len(keys) {
		t.Errorf("got the tests %v for the rows %v", tests, keys)
	}

	output(t, r.pipeline("suspended", "skip", "p", "acc", "--row-key", keys[0]))
	r.requireHeld("suspended rows of the table: 3")
	if left := parkedKeys(); strings.Join(left, ";") != strings.Join(keys[1:], ";") {
		t.Errorf("the skip of the first row in %q has left %q", keys, left)
	}

	r.write(`INSERT INTO acc VALUES ('o', 'secret-plain,"q"', NULL, 15)`)
	r.requireHeld("The setting protect suspends the row org=o, who=(protected:")
	requireVerdict(`o,secret-plain\,"q"`, "rejected")
	requireVerdict("o,secret-c", "waiting")
	r.requireNoSecret()
}
