package mapping

import (
	"sync"
	"testing"
)

// A node checks a wrong expression while it compiles others. Only the race detector can see a fault here.
func TestCompileTogether(t *testing.T) {
	var group sync.WaitGroup
	for range 4 {
		group.Go(func() {
			if _, err := Compile("nothing == 1", 1000); err == nil {
				t.Error("an unknown name was accepted")
			}
		})
		group.Go(func() {
			if _, err := Compile("[1, 2].all(n, n > 0)", 1000); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
}
