package tabular

import "testing"

func TestFilteredCopyCountsItsRemovals(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("1.csv", exportOf(50, "x"))
	f.restart("table.key=id", "table.complete=newest", `table.step.columns=[{"filters":true}]`)
	f.sync()
	f.write("2.csv", exportOf(45, "x"))
	f.expectCounts("reload:45 reload-begun:1 reload-ended:1")
	f.write("3.csv", exportOf(45, "y"))
	f.expectCounts("update:45")
}
