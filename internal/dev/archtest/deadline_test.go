package archtest

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// A timeout of minutes only ends a test that hangs. It must grow like the waits of testkit, or a slow
// machine fails the test although each wait still has time.
func TestLongTimeoutsOfTestsAllowForSlowMachines(t *testing.T) {
	if _, err := os.Stat(filepath.Join(repositoryRoot, ".git")); err != nil {
		t.Skip("SKIP: needs a git clone")
	}
	fixed := regexp.MustCompile(`context\.WithTimeout\(t\.Context\(\), (\d+\*)?time\.Minute\)`)
	for _, name := range outputLines(t, repositoryRoot, "git", "ls-files", "*.go") {
		source, err := os.ReadFile(filepath.Join(repositoryRoot, name))
		if err != nil && !os.IsNotExist(err) { // git also lists deleted files
			t.Fatal(err)
		}
		hasFakeTime := bytes.Contains(source, []byte(`"testing/synctest"`))
		if found := fixed.Find(source); found != nil && !hasFakeTime {
			t.Errorf("%s: use testkit.Context instead of %s", name, found)
		}
	}
}
