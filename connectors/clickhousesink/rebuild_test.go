package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

func TestRebuilderConvertsOnlyWithoutLoss(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int", "val text")
	change := follow.Conversion{Table: shop("t", "id int", "val int"), Columns: []int{1}, Lossless: true}
	for i, c := range []struct {
		value, typ string
		lost       bool
	}{{"seven", "Nullable(String)", true}, {"7", "Nullable(Int32)", false}} {
		must(t, put(t, b.task, 0, int64(i), event(src, record.OpCreate, record.Int(1), text(c.value))))
		if lost, err := b.editor.rebuilder.convert(t.Context(), "t", change); lost != c.lost || err != nil {
			t.Errorf("%s: lost %t, %v", c.value, lost, err)
		}
		b.expect("SELECT val, toTypeName(val) FROM t FINAL", c.value+"\t"+c.typ)
	}
}
