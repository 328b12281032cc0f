package releases

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

func TestAllAreThoseOfTheManual(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/development.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+\.\d+) \| [0-9a-f]{7,} \|`).FindAllSubmatch(manual, -1) {
		listed = append(listed, string(row[1]))
	}
	if !slices.Equal(listed, All) {
		t.Errorf("the manual lists the releases %v, and the tests use %v", listed, All)
	}
}
