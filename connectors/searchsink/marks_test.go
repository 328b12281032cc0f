package searchsink

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// One spread task's mark must not hide that a restore has lowered another's.
func TestEachTaskHasItsOwnMark(t *testing.T) {
	both(t, func(t *testing.T, s testkit.SearchServer) {
		k := open(t, s, s.Prefix(t))
		err := errors.Join(k.editor.WriteMark(t.Context(), 7), k.editor.MarkerOf(2).WriteMark(t.Context(), 3))
		if err != nil {
			t.Fatal(err)
		}
		for task, want := range []int64{7, 0, 3} {
			if got, err := k.editor.MarkerOf(task).ReadMark(t.Context()); got != want || err != nil {
				t.Errorf("task %d has the mark %d (%v), want %d", task, got, err, want)
			}
		}
	})
}
