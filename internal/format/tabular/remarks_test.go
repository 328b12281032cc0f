package tabular

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdvisedReloadHasItsArguments(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("a.csv", "id,card\n1,4.00012E+15\n")
	f.restart("table.key=id")
	f.sync()
	want := "millrace pipeline table reload shop " + f.task.onlyTable() + ","
	if got := NamePipeline(fmt.Sprint(f.task.board.texts()), "shop"); !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
