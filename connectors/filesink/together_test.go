package filesink

import (
	"errors"
	"sync"
	"testing"
)

// Folders work at the same time. A file never overtakes an earlier one of its folder, also after an error.
func TestFoldersKeepTheirOrder(t *testing.T) {
	names, done := []string{"a/1", "b/1", "a/2", "b/2"}, make([]bool, 4)
	var started sync.WaitGroup
	started.Add(2)
	refused := errors.New("refused")
	err := inFolders(names, func(at int) error {
		if at < 2 {
			started.Done()
			started.Wait()
		}
		if names[at] == "b/1" {
			return refused
		}
		done[at] = at < 2 || done[at-2]
		return nil
	})
	if !errors.Is(err, refused) || [4]bool(done) != [4]bool{true, false, true, false} {
		t.Errorf("got %v and %v", done, err)
	}
}
