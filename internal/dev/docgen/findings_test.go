package docgen

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestCodesAreWhatIsCheckedIn(t *testing.T) {
	source, err := os.ReadFile("../../../connectors/codes.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := Findings(source)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Golden(t, filepath.Join(dir, "findings.md"), page)
}
